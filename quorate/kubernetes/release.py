"""What the chart asks for, and what exists in Kubernetes."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from .api import Kubernetes, Object

PEER_PORT, CLIENT_PORT = 7101, 7201
MAX_REPLICAS = 15  # as in values.schema.json


class Rejected(Exception):
    """The release must not be applied; the message says what to do instead."""


@dataclass(frozen=True)
class Release:
    """The chart's values, as its template `quorate.release` writes them."""

    name: str  # of the StatefulSet
    namespace: str
    labels: dict[str, str]  # the selector, without the component
    revision: str  # a hash of all values
    replicas: int
    encrypted: bool
    existing_secret: str
    clients: dict[str, Object]  # {"ann": {"key": "PUBLIC KEY", "roles": ["client"]}}
    claim: Object | None  # the volume claim template; None without persistence
    restores: bool
    diagnostic: bool
    checks_machine: bool
    quota: str
    memory_limit: str

    def members(self, count: int | None = None) -> list[str]:
        """Return the names of the first pods, which are also their members' ids."""
        return [f"{self.name}-{ordinal}" for ordinal in range(self.replicas if count is None else count)]

    def address(self, member: str, port: int) -> str:
        return f"{member}.{self.name}-members.{self.namespace}.svc:{port}"

    def ordinal(self, member: str) -> int:
        """Return the ordinal of a member's pod; -1 if it has no pod, like a board."""
        name, _, ordinal = member.rpartition("-")
        return int(ordinal) if name == self.name and ordinal.isdecimal() else -1


class Live:
    """The release's objects at one moment.

    Attributes:
        config_map: NAME-cluster, which remembers what a template cannot.
        state: its entries; empty if it is missing, or left over from a cluster whose pods and volumes are all gone.
        kept_claims: the volume claims that predate the StatefulSet. They are read only if there is a decision to make.
        size: how many pods may exist, before or after the change.
    """

    def __init__(self, release: Release, kubernetes: Kubernetes) -> None:
        self.config_map = kubernetes.get("ConfigMap", f"{release.name}-cluster")
        self.state: dict[str, str] = (self.config_map or {}).get("data", {})
        self.stateful_set = kubernetes.get("StatefulSet", release.name)
        self.kept_claims: list[str] = []
        if self.stateful_set is None or not self.state:
            claims = _existing(
                kubernetes, "PersistentVolumeClaim", (f"data-{m}" for m in release.members(MAX_REPLICAS))
            )
            # Read it again: `kubectl apply` may have created it, and it its claims, in the meantime.
            self.stateful_set = created = kubernetes.get("StatefulSet", release.name)
            self.kept_claims = [_name(claim) for claim in claims if created is None or _birth(claim) < _birth(created)]
        self.replicas: int = self.stateful_set["spec"]["replicas"] if self.stateful_set else 0
        self.size = max(release.replicas, self.replicas or int(self.state.get("replicas", 0)))
        self.pods = _existing(kubernetes, "Pod", release.members(self.size))
        if self.stateful_set is None:  # those of an uninstalled release do not count
            self.pods = [pod for pod in self.pods if "deletionTimestamp" not in pod["metadata"]]
        self.ready_pods = [pod for pod in self.pods if condition(pod, "Ready").get("status") == "True"]
        if not (self.stateful_set or self.pods or self.kept_claims):
            self.state = {}


def condition(pod: Object, kind: str) -> Object:
    """Return one of a pod's conditions; empty if it is not reported yet."""
    return next((each for each in pod["status"].get("conditions", ()) if each["type"] == kind), {})


def annotation(pod: Object, name: str) -> str:
    """Return the annotation quorate/NAME of a pod or pod template; empty if there is none."""
    return str(pod["metadata"].get("annotations", {}).get(f"quorate/{name}", ""))


def _name(found: Object) -> str:
    return str(found["metadata"]["name"])


def _birth(found: Object) -> str:
    return str(found["metadata"]["creationTimestamp"])


def _existing(kubernetes: Kubernetes, kind: str, names: Iterable[str]) -> list[Object]:
    found = [kubernetes.get(kind, name) for name in names]
    return [each for each in found if each is not None]
