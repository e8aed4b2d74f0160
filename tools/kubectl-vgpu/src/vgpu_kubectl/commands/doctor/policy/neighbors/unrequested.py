"""Reports the containers that run with GPUs which they have not requested. Pure."""

from collections.abc import Iterable, Iterator, Sequence

from vgpu_kube.documents import Document
from vgpu_kubectl.commands.doctor.finding import Finding, join_names, wrong
from vgpu_kubectl.explain.scheduled.unrequested import select_current
from vgpu_kubectl.markup import Link, markup
from vgpu_kubectl.model.snapshot import full_name
from vgpu_state.objects.unrequested import AGENT_PATH, PAGE


def check_kept_gpus(pods: Iterable[Document], events: Sequence[Document]) -> Iterator[Finding]:
    """Reports the containers of `pods` that still run as dra-plugin's Events VgpuGpuWithoutRequest have found them."""
    if names := sorted(f"{full_name(pod)}/{container}" for pod in pods for container in select_current(pod, events)):
        yield wrong(
            f"these containers have GPUs without a request and without limits, until they restart: {join_names(names)}",
            markup(
                t"give a share to each that runs on a GPU, mount the hostPath {AGENT_PATH} into each that only monitors the "
                t"GPUs, and recreate their pods: {Link(PAGE)}"
            ),
        )
