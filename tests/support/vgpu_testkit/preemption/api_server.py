"""An in-memory API server for the preemption job, filled from a `World`. Use it with the `virtual_time` fixture.

It adds what preemption needs to the webhook's server: more resources, merge patches, and pods that terminate. No scheduler runs.
"""

from datetime import UTC, datetime, timedelta

from vgpu_kube.scheduling import holds
from vgpu_testkit.api.store import StatusError, parse_target
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.documents import CLASSES
from vgpu_testkit.kubectl.scheduling import published
from vgpu_testkit.webhook.api_server import ApiServer, _Response

_VERBS = {"GET": "get", "POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}


class PreemptionServer(ApiServer):
    """An in-memory API server with the objects of a world.

    `failures` can also name one object, as in "delete pods old". `rules_version` is that of DeviceTaintRules, or None.
    """

    def __init__(self, world, *, rules_version="v1"):
        super().__init__()
        self.rules_version = rules_version
        self.set_clock(datetime.fromtimestamp(world.now_s, UTC))
        self.put("clusterroles", {"metadata": {"name": holds.RULE_OWNER, "uid": "uid-of-role"}})
        kinds = {"deviceclasses": CLASSES, "nodes": world.nodes.values(), "pods": world.pods.values()}
        for resource, documents in (kinds | {"resourceclaims": world.claims.values()}).items():
            for document in documents:
                self.put(resource, document)
        for name in world.nodes:
            for number, document in enumerate(published(name, h100(0))):
                self.put("resourceslices", {**document, "metadata": {"name": f"{name}-{number}"}})

    def rules(self):
        """Returns the selectors of the stored DeviceTaintRules, as "node/device"."""
        selectors = (rule["spec"]["deviceSelector"] for rule in self._store.objects("devicetaintrules"))
        return sorted(f"{selector['pool']}/{selector.get('device', '')}" for selector in selectors)

    def taints(self, node):
        return [taint["key"] for taint in self.get("nodes", node)["spec"].get("taints") or ()]

    def terminating(self):
        return [pod["metadata"]["name"] for pod in self._store.objects("pods") if "deletionTimestamp" in pod["metadata"]]

    def events(self, reason):
        return [event["message"] for event in self._store.objects("events") if event["reason"] == reason]

    def finish(self, *names):
        """Removes the pods, and the claims of the same names."""
        for name in names:
            self.delete("pods", name, "default")
            self.delete("resourceclaims", name, "default")

    def _respond(self, path, method, query_params, body):
        if path == "/version":
            return super()._respond(path, method, query_params, body)
        target = parse_target(path, dict(query_params))
        if target.resource == "podgroups" or (target.resource == "devicetaintrules" and f"/{self.rules_version}/" not in path):
            raise StatusError(404, "NotFound", "the server could not find the requested resource")
        verb = _VERBS[method]
        if verb == "get" and not target.name:
            verb = "watch" if target.query.get("watch") == "true" else "list"
        request = f"{verb} {target.resource}"
        self.requests.append(request)
        assert len(self.requests) < self.most_requests, f"the client floods the API server: {self.requests[-4:]}"
        if status := self.failures.get(request) or self.failures.get(f"{request} {target.name}"):
            raise StatusError(status, "Failure", f"cannot {request}")
        if verb in ("list", "watch"):
            return self._read_collection(verb, target)
        if verb == "create":
            return _Response(201, self._write(target, self._store.admit_create(target, body)))
        return _Response(200, self._access(verb, target, body))

    def _access(self, verb, target, body):
        if verb == "patch":
            return self._write(target, self._store.admit_update(target, _merged(self._store.get(target), body)))
        if verb == "delete" and target.resource == "pods":
            return self._terminate(self._store.get(target), body)
        return super()._access(verb, target, body)

    def _terminate(self, pod, options):
        if options["preconditions"]["uid"] != pod["metadata"]["uid"]:
            raise StatusError(409, "Conflict", "Precondition failed: UID")
        grace_s = pod["spec"].get("terminationGracePeriodSeconds", 30)
        deadline = (self.now() + timedelta(seconds=grace_s)).strftime("%Y-%m-%dT%H:%M:%SZ")
        terminating = _merged(pod, {"metadata": {"deletionTimestamp": deadline, "deletionGracePeriodSeconds": grace_s}})
        return terminating if options.get("dryRun") else self.put("pods", terminating)


def _merged(stored, patch):
    """Applies a JSON merge patch."""
    changes = {key: _merged(stored.get(key) or {}, value) if isinstance(value, dict) else value for key, value in patch.items()}
    return {key: value for key, value in (stored | changes).items() if value is not None}
