"""What a user does who follows advice that is in words. Pure."""

import re
from collections.abc import Iterator

_SIZE = re.compile(r"in (deployment/\S+), set `(manager.nvidia.com/memory): (\w+)` in the limits of container (\w+)")
_STRATEGIES = {
    "set maxsurge: 0 and maxunavailable: 1": '{"rollingUpdate":{"maxSurge":0,"maxUnavailable":1}}',
    "use the strategy recreate": '{"type":"Recreate","rollingUpdate":null}',
}


def size_edits_in(text: str) -> Iterator[str]:
    """Yields the command for each size of a Deployment that the text names."""
    for workload, resource, size, container in _SIZE.findall(" ".join(text.split())):
        yield f"kubectl set resources {workload} -n default -c {container} --limits={resource}={size}"


def strategy_edits_in(text: str, deployment: str) -> Iterator[str]:
    """Yields the command for the strategy that `why` names for this Deployment, whether or not it prints one."""
    for words, strategy in _STRATEGIES.items():
        if words in " ".join(text.lower().split()):
            yield f"""kubectl patch deployment/{deployment} -n default -p '{{"spec":{{"strategy":{strategy}}}}}'"""
