"""`prepare` runs before Helm changes anything, and `Controller` runs beside the members.

Both publish the release in the ConfigMaps and Secrets that pods read, so the chart also works without hooks.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from datetime import UTC, datetime
from http import HTTPStatus
from typing import NoReturn

from quorate.client.client import Client
from quorate.raft.errors import PortableError, QuorateError

from . import checks, membership
from .api import Kubernetes, KubernetesError, Object
from .credentials import Credentials, store
from .membership import Nodes, Step
from .release import PEER_PORT, Live, Rejected, Release, annotation, condition

BUSY_S, IDLE_S = 2.0, 10.0
REMOVALS_S = 170.0  # one more change fits into the job's deadline, after which Kubernetes deletes its log
YIELD_S = 300.0  # longer than that deadline
OUTAGE_S = 60.0  # without any ready pod; an election takes seconds
PENDING = "pending"


def prepare(release: Release, kubernetes: Kubernetes, environment: Mapping[str, str]) -> None:
    """Validate and publish the release, and remove the members whose pods are about to go."""
    live = Live(release, kubernetes)
    checks.check_settings(release, live, environment)
    if live.state.get("restore") == "true" and live.stateful_set is None and not release.restores:
        delete = f"kubectl --namespace {release.namespace} delete"
        selector = ",".join(f"{label}={value}" for label, value in release.labels.items())
        raise Rejected(  # Helm leaves the failed job behind, and its pod holds the claim
            f"a restore has not finished. Uninstall the release, run `{delete} job --selector {selector}` and "
            f"`{delete} pvc data-{release.name}-0`, and install it again"
        )
    end_s = time.monotonic() + REMOVALS_S
    scales_down = False
    while True:
        try:
            live = Live(release, kubernetes)
            checks.check_change(release, live)
            scales_down |= live.size > release.replicas and bool(live.replicas or live.pods)
            credentials = Credentials(release, live, kubernetes)
            with credentials.connect() as client:
                nodes = membership.ask(client) if live.ready_pods or scales_down else {}
                step = membership.next_removal(release, nodes)
                if not scales_down or step.kind != "wait":  # or a failed upgrade would take endpoints from clients
                    publish(release, kubernetes, live, credentials, nodes)
                if not scales_down or step.kind == "done":
                    return
                problem = step.what
                try:
                    membership.take(client, step, nodes)
                except QuorateError as error:
                    problem = str(error)
        except KubernetesError as error:
            if error.code != HTTPStatus.CONFLICT:  # with the controller
                raise
            problem = str(error)
        if time.monotonic() > end_s:
            raise Rejected(f"cannot remove members, so no pod was removed: {problem}")
        time.sleep(BUSY_S)


def publish(release: Release, kubernetes: Kubernetes, live: Live, credentials: Credentials, nodes: Nodes) -> None:
    """Tell pods how to start, and clients how to connect."""
    state = {
        "revision": release.revision,
        "replicas": str(release.replicas),
        **credentials.for_members(nodes),
        **_start(release, live, nodes),
    }
    claim = f"data-{release.name}-0"
    if state["restore"] == "true" and release.claim is not None and not (live.stateful_set or live.kept_claims):
        kubernetes.create("PersistentVolumeClaim", claim, {"spec": release.claim["spec"]})
    store(kubernetes, "ConfigMap", f"{release.name}-cluster", live.config_map, state)
    credentials.publish_for_clients(nodes)


def _start(release: Release, live: Live, nodes: Nodes) -> dict[str, str]:
    """Decide whether a pod without data bootstraps a cluster, or waits to be added."""
    join = {"peers": "", "join": "true", "restore": "false"}
    # One ready member is enough. Others may never start, and until then empty disks could bootstrap a second cluster.
    if any(node["ready"] for node in nodes.values()):
        return join
    if release.restores and (not live.state or not (live.stateful_set or live.pods)):
        # A pod that has started may have written to the volume, so a backup goes there only before that.
        return join if live.stateful_set else {**join, "restore": "true"}
    if live.state:
        return {key: live.state.get(key, default) for key, default in join.items()}
    if live.kept_claims or live.ready_pods or any(map(membership.members_of, nodes.values())):
        return join
    peers = ",".join(f"{member}={release.address(member, PEER_PORT)}" for member in release.members())
    return {"peers": peers, "join": "false", "restore": "false", "quota": PENDING}


class Controller:
    """Keeps the members in step with the pods. The cluster serves without it."""

    def __init__(self, release: Release, kubernetes: Kubernetes) -> None:
        self._release = release
        self._kubernetes = kubernetes
        self._has_published = False
        self._superseded_s: float | None = None
        self._has_scaled_up = False

    def run(self) -> NoReturn:
        reported = ""
        while True:
            try:
                step = self.reconcile()
            except (Rejected, PortableError, OSError) as error:
                step = Step("wait", str(error))
            if step.kind in ("wait", "done") and step.what != reported:
                print(reported := step.what)
            time.sleep(IDLE_S if step.kind == "done" else BUSY_S)

    def reconcile(self) -> Step:
        """Take the next step, and return it."""
        release, kubernetes = self._release, self._kubernetes
        live = Live(release, kubernetes)
        if self._is_superseded(live):
            return Step("done", "another revision of the release is being applied")
        checks.check_change(release, live)
        credentials = Credentials(release, live, kubernetes)
        with credentials.connect() as client:
            nodes = membership.ask(client) if live.replicas and not release.diagnostic else {}
            publish(release, kubernetes, live, credentials, nodes)
            self._has_published, self._superseded_s = True, None
            for pod in stuck_pods(release, live):
                kubernetes.delete_pod(pod)
                print(f"restarted {pod['metadata']['name']}, which the rollout would not have reached")
            if release.diagnostic:
                return Step("wait", "diagnostic mode: no member runs")
            step = self._next_change(live, nodes)
            membership.take(client, step, nodes)
            if step.kind == "done":
                self._set_quota(client, live)
            return step

    def _is_superseded(self, live: Live) -> bool:
        """Whether a hook has announced other values, so that acting now could undo its work.

        If this controller is still running after `YIELD_S`, that upgrade has failed, and it takes over again.
        """
        announced = live.state.get("revision"), live.state.get("replicas")
        if (
            not self._has_published
            or not live.state
            or announced == (self._release.revision, str(self._release.replicas))
        ):
            self._superseded_s = None
            return False
        self._superseded_s = self._superseded_s or time.monotonic()
        return time.monotonic() < self._superseded_s + YIELD_S

    def _next_change(self, live: Live, nodes: Nodes) -> Step:
        release = self._release
        # Without hooks, pods stop before their members are removed.
        if live.replicas and (needed := membership.pods_for_quorum(release, nodes)) > live.replicas:
            self._kubernetes.scale(release.name, needed)
            self._has_scaled_up = True
            return Step("wait", f"scaled back up to {needed} pods, because removing members takes a majority")
        removal = membership.next_removal(release, nodes)
        if removal.kind != "done":
            return removal
        if self._has_scaled_up:
            self._kubernetes.scale(release.name, release.replicas)
            self._has_scaled_up = False
        return membership.next_addition(release, nodes)

    def _set_quota(self, client: Client, live: Live) -> None:
        """Apply each value of `quota` once, so that `quorate quota set` still works."""
        applied = live.state.get("quota")
        quota = checks.explicit_quota(self._release)
        if quota is None and applied == PENDING:
            quota = checks.fitting_quota(self._release)
        if quota is None or str(quota) == applied or _outdated(live):  # outdated pods may have less memory
            return
        client.cluster.set_quota(quota)
        name = f"{self._release.name}-cluster"
        store(self._kubernetes, "ConfigMap", name, self._kubernetes.get("ConfigMap", name), {"quota": str(quota)})
        print(f"set the quota to {quota:,} bytes")


def stuck_pods(release: Release, live: Live) -> list[Object]:
    """Return the outdated pods to restart at once.

    Kubernetes updates a pod only when the previous one is ready, which takes a majority. So it can neither repair a
    release in which no member starts, nor enter or leave diagnostic mode.
    """
    if live.stateful_set is None:
        return []
    spec, all_outdated = live.stateful_set["spec"], _outdated(live)
    outdated = [pod for pod in all_outdated if "deletionTimestamp" not in pod["metadata"]]
    if annotation(spec["template"], "diagnostic"):
        return outdated if release.diagnostic else []
    if diagnostic := [pod for pod in outdated if annotation(pod, "diagnostic")]:
        return diagnostic
    if spec["updateStrategy"]["type"] == "OnDelete":
        return []
    is_down = not live.ready_pods and all(_unready_s(pod) > OUTAGE_S for pod in outdated)
    stuck = [pod for pod in outdated if is_down or "running" not in _container(pod).get("state", {})]
    # A pod that is merely restarting must not be given values that do not work, so one pod tries them first.
    updated = [_container(pod) for pod in live.pods if pod not in all_outdated]
    if any(container.get("started") for container in updated):
        return stuck
    return [] if any(updated) or len(live.pods) < live.replicas or outdated != all_outdated else stuck[-1:]


def _outdated(live: Live) -> list[Object]:
    """Return the pods that would come back with another template."""
    if live.stateful_set is None:
        return []
    status = live.stateful_set["status"]
    if status.get("observedGeneration") != live.stateful_set["metadata"]["generation"]:
        return []
    partition = live.stateful_set["spec"]["updateStrategy"].get("rollingUpdate", {}).get("partition", 0)
    return [
        pod
        for pod in live.pods
        if pod["metadata"]["labels"].get("controller-revision-hash") != status["updateRevision"]
        and int(pod["metadata"]["name"].rpartition("-")[2]) >= partition
    ]


def _container(pod: Object) -> Object:
    """Return the status of a pod's member; empty until the pod is on a node."""
    return next((each for each in pod["status"].get("containerStatuses", ()) if each["name"] == "quorate"), {})


def _unready_s(pod: Object) -> float:
    since = condition(pod, "Ready").get("lastTransitionTime") or pod["metadata"]["creationTimestamp"]
    return (datetime.now(UTC) - datetime.fromisoformat(since)).total_seconds()
