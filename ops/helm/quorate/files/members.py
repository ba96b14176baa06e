"""Keeps the members of a cluster in step with the pods of its StatefulSet. Jobs of the chart run this.

    prepare   before the StatefulSet is created or changed: creates the keys, and removes members that have to go
    settle    after that: adds members that are new, or have lost their disk

Each member has the name of its pod. The ConfigMap NAME-cluster tells a pod without data how to start: it founds the
cluster together with `peers`, or, once there is a cluster, it waits to be added.
"""

from __future__ import annotations

import base64
import json
import math
import os
import ssl
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import zmq

from quorate import Client, InvalidChange, KeyPair, RaftError

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
API_TIMEOUT_S = 10.0
CHANGE_TIMEOUT_S = 60.0
REMOVALS_S = 170.0  # with one more change less than the job may take, since Kubernetes would delete it with its log
STATUS_TIMEOUT_S = 2.0
LOOK_S = 1.0
PEER_PORT, CLIENT_PORT = 7101, 7201
MAX_MEMBERS = 15  # all have a key from the start, so that no allow-list changes when the cluster grows
CLIENT = "client"
GROUPS = {"StatefulSet": "apis/apps/v1", "Job": "apis/batch/v1"}

Object = dict[str, Any]


class KubernetesError(OSError):
    """Kubernetes has refused something.

    Attributes:
        code: of HTTP.
    """

    def __init__(self, code: int, problem: str) -> None:
        super().__init__(problem)
        self.code = code


class Kubernetes:
    """The objects that the service account of this pod may see and change.

    Args:
        namespace: where they are.
        labels: of those that this creates.
    """

    def __init__(self, namespace: str, labels: Mapping[str, str]) -> None:
        host = os.environ["KUBERNETES_SERVICE_HOST"]
        self._server = f"https://{f'[{host}]' if ':' in host else host}:{os.environ['KUBERNETES_SERVICE_PORT']}"
        self._namespace = namespace
        self._labels = dict(labels)
        self._context = ssl.create_default_context(cafile=str(ACCOUNT / "ca.crt"))

    def get(self, kind: str, name: str) -> Object | None:
        """Return an object; None if it does not exist."""
        try:
            return self._ask("GET", kind, name)
        except KubernetesError as error:
            if error.code != 404:
                raise
            return None

    def apply(self, kind: str, name: str, content: Object, version: str | None = None) -> None:
        """Create an object, or give it this content. With a version, it fails if the object has changed since."""
        metadata = {"name": name, "labels": self._labels} | ({} if version is None else {"resourceVersion": version})
        self._ask("PATCH", kind, name, {"apiVersion": "v1", "kind": kind, "metadata": metadata, **content})

    def delete(self, kind: str, name: str) -> None:
        """Delete an object and its pods; harmless if it does not exist."""
        try:
            self._ask("DELETE", kind, f"{name}?propagationPolicy=Background")
        except KubernetesError as error:
            if error.code != 404:
                raise

    def _ask(self, method: str, kind: str, name: str, body: Object | None = None) -> Object:
        group = GROUPS.get(kind, "api/v1")
        address = f"{self._server}/{group}/namespaces/{self._namespace}/{kind.lower()}s/{name}"
        headers = {"Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}"}
        data = None
        if body is not None:
            address += "?fieldManager=quorate&force=true"
            headers["Content-Type"] = "application/apply-patch+yaml"  # JSON is YAML, too
            data = json.dumps(body).encode()
        request = urllib.request.Request(address, data, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=API_TIMEOUT_S, context=self._context) as answer:
                found: Object = json.load(answer)
                return found
        except urllib.error.HTTPError as error:
            raise KubernetesError(error.code, error.read().decode(errors="replace")) from None


class Release(NamedTuple):
    """What the chart says; its template `quorate.release` writes this.

    Attributes:
        name: that of the StatefulSet.
        domain: in which the pods have their names.
        replicas: how many members there are to be.
        encrypted: whether members and clients have keys.
        secret: a Secret of the user with the keys of all members; empty if this program creates one.
        clients: more keys to allow: `{"ann": {"key": "PUBLIC KEY", "roles": ["client"]}}`.
        claim: the volume claim of the first member, if its data comes from a backup.
    """

    name: str
    domain: str
    replicas: int
    encrypted: bool
    secret: str
    clients: dict[str, Object]
    claim: Object | None

    def members(self, count: int) -> list[str]:
        """Return the names of the first members."""
        return [f"{self.name}-{number}" for number in range(count)]

    def addresses(self, count: int, port: int) -> list[str]:
        """Return where the first members listen."""
        return [f"{member}.{self.domain}:{port}" for member in self.members(count)]

    def number_of(self, member: str) -> int:
        """Return the number of a member's pod; -1 if it has none, like a board."""
        name, _, number = member.rpartition("-")
        return int(number) if name == self.name and number.isdecimal() else -1


# Before the StatefulSet is created or changed


def prepare(release: Release, kubernetes: Kubernetes) -> None:
    """Create missing keys, tell pods how to start and clients where to connect, and remove members that have to go."""
    # It would go on with what the release was before; besides, Helm could neither change it nor roll back over it.
    kubernetes.delete("Job", f"{release.name}-settle")
    stateful = kubernetes.get("StatefulSet", release.name)
    first, *others = [f"data-{member}" for member in release.members(release.replicas)]
    if release.claim is not None and stateful is None:
        old = [claim for claim in others if kubernetes.get("PersistentVolumeClaim", claim) is not None]
        if old:
            raise SystemExit(f"a backup becomes a new cluster; first delete the data of the old one: {', '.join(old)}")
        kubernetes.apply("PersistentVolumeClaim", first, release.claim)
    claims = (kubernetes.get("PersistentVolumeClaim", claim) for claim in (first, *others))
    has_begun = stateful is not None or any(claim is not None for claim in claims)
    keys = _keys_of_members(release, kubernetes) if release.encrypted else {}
    _tell_members(release, kubernetes, keys, has_begun)
    _tell_clients(release, kubernetes, keys)
    before = 0 if stateful is None else stateful["spec"]["replicas"]
    if before > release.replicas:
        public = [keys[member].public for member in release.members(before) if member in keys]
        with Client(
            release.addresses(before, CLIENT_PORT), machine=None, keys=keys.get(f"{release.name}-0"), server_keys=public
        ) as client:
            _work(client, lambda nodes: next_removal(release, nodes), REMOVALS_S)


def _keys_of_members(release: Release, kubernetes: Kubernetes) -> dict[str, KeyPair]:
    if not release.secret:
        return _keys(kubernetes, f"{release.name}-keys", release.members(MAX_MEMBERS))
    keys = _keys(kubernetes, release.secret)
    missing = [f"{member}.key" for member in release.members(release.replicas) if member not in keys]
    if missing:
        raise SystemExit(f"the Secret {release.secret} has no {', '.join(missing)}")
    return {member: key for member, key in keys.items() if release.number_of(member) >= 0}


def _keys(kubernetes: Kubernetes, name: str, wanted: list[str] | None = None) -> dict[str, KeyPair]:
    """Return the keys in a Secret, by owner. Those that are wanted and missing are created; none is replaced."""
    secret = kubernetes.get("Secret", name) or {}
    data: dict[str, str] = dict(secret.get("data") or {})
    missing = [f"{owner}.key" for owner in wanted or () if f"{owner}.key" not in data]
    if missing:
        data |= {file: base64.b64encode(zmq.curve_keypair()[1] + b"\n").decode() for file in missing}
        kubernetes.apply("Secret", name, {"data": data}, secret.get("metadata", {}).get("resourceVersion"))
        print(f"created {len(missing)} keys in the Secret {name}")
    files = {file.removesuffix(".key"): text for file, text in data.items() if file.endswith(".key")}
    return {owner: KeyPair(base64.b64decode(text).strip()) for owner, text in files.items()}


def _tell_members(release: Release, kubernetes: Kubernetes, keys: dict[str, KeyPair], has_begun: bool) -> None:
    name = f"{release.name}-cluster"
    start = {"peers": "", "join": "true"}
    if not has_begun:
        founders = zip(release.members(release.replicas), release.addresses(release.replicas, PEER_PORT), strict=True)
        start = {"peers": ",".join(f"{member}={address}" for member, address in founders), "join": "false"}
    elif (known := kubernetes.get("ConfigMap", name)) is not None:
        start = {setting: known["data"][setting] for setting in start}
    # Raft believes its members, so the role admin lets them do nothing that they could not do without it.
    lines = [f"{member} peer,admin {key.public}" for member, key in keys.items()]
    if keys:
        lines.append(f"{CLIENT} client {_keys(kubernetes, f'{release.name}-client', [CLIENT])[CLIENT].public}")
    lines += [f"{client} {','.join(grant['roles'])} {grant['key']}" for client, grant in release.clients.items()]
    data = start | {"replicas": str(release.replicas), "allowed": "\n".join([*lines, ""])}
    kubernetes.apply("ConfigMap", name, {"data": data})


def _tell_clients(release: Release, kubernetes: Kubernetes, keys: dict[str, KeyPair]) -> None:
    data = {"QUORATE_ENDPOINTS": ",".join(release.addresses(release.replicas, CLIENT_PORT))}
    if keys:
        data["QUORATE_SERVER_KEY"] = " ".join(keys[member].public for member in release.members(release.replicas))
        data["QUORATE_CLIENT_KEY_FILE"] = f"/etc/quorate/{CLIENT}.key"
    kubernetes.apply("ConfigMap", f"{release.name}-client", {"data": data})


# After that


def settle(release: Release, kubernetes: Kubernetes) -> None:
    """Add the members of pods that wait for it, until there are as many as the chart says."""
    file = os.environ.get("QUORATE_CLIENT_KEY_FILE")
    with Client(
        os.environ["QUORATE_ENDPOINTS"],
        machine=None,
        keys=None if file is None else KeyPair.load(Path(file)),
        server_keys=os.environ.get("QUORATE_SERVER_KEY", "").split(),
    ) as client:
        _work(client, lambda nodes: next_step(release, kubernetes, nodes))


def next_step(release: Release, kubernetes: Kubernetes, nodes: Mapping[str, Object]) -> Step:
    """Return how to come closer to what the chart says, and tell pods when the cluster is founded.

    Args:
        release: what the chart says.
        kubernetes: has the ConfigMap that tells pods how to start.
        nodes: the status of each node that answers, by id.
    """
    name = f"{release.name}-cluster"
    known = kubernetes.get("ConfigMap", name)
    if known is None or known["data"]["replicas"] != str(release.replicas):
        return Step(DONE, "the release has changed since; the next job goes on")
    data = known["data"]
    if data["peers"]:
        if not any(node["ready"] for node in nodes.values()):
            return Step(WAIT, "no member is ready")
        # One is enough, since a majority has founded the cluster then. Others may never start, and until this is said,
        # pods that have lost their disks could found a second cluster.
        founded = {"data": data | {"peers": "", "join": "true"}}
        kubernetes.apply("ConfigMap", name, founded, known["metadata"]["resourceVersion"])
        print("the cluster is founded; pods without data wait to be added from now on")
    removal = next_removal(release, nodes)
    return removal if removal.kind != DONE else next_addition(release, nodes)


# Steps

ADD, REMOVE, WAIT, DONE = "add", "remove", "wait", "done"


class Step(NamedTuple):
    """What to do next.

    Attributes:
        kind: one of the four above.
        what: which member, or why.
    """

    kind: str
    what: str


def next_removal(release: Release, nodes: Mapping[str, Object]) -> Step:
    """Return how to come closer to a cluster without surplus members: the highest leaves first.

    Args:
        release: says how many members there are to be.
        nodes: the status of each node that answers, by id.
    """
    leader = _leader(nodes)
    if leader is None:
        return Step(WAIT, "no member leads")
    members = _members(leader)
    surplus = [member for member in members if release.number_of(member) >= release.replicas]
    if not surplus:
        return Step(DONE, "")
    rest = [member for member in members if member not in surplus]
    if 2 * sum(member in nodes for member in rest) <= len(rest):
        return Step(WAIT, f"too few of {', '.join(rest)} run to go on without the others")
    return Step(REMOVE, max(surplus, key=release.number_of))


def next_addition(release: Release, nodes: Mapping[str, Object]) -> Step:
    """Return how to come closer to a cluster that has each pod as a member; the arguments are those above."""
    leader = _leader(nodes)
    if leader is None:
        return Step(WAIT, "no member leads")
    voters = leader["configuration"]["voters"]
    settled = [id for id, node in nodes.items() if id in voters and _members(node) and not node["removed"]]
    lacking = [member for member in release.members(release.replicas) if member not in settled]
    able = [member for member in lacking if nodes.get(member, {}).get("incarnation")]
    if able:
        return Step(ADD, able[0])
    return Step(WAIT, f"{', '.join(lacking)} must start") if lacking else Step(DONE, "all pods are members")


def _leader(nodes: Mapping[str, Object]) -> Object | None:
    leading = [node for node in nodes.values() if node["role"] == "leader"]
    return max(leading, key=lambda node: int(node["term"]), default=None)


def _members(node: Object) -> list[str]:
    configuration = node["configuration"]
    return sorted({*configuration["voters"], *configuration["outgoing"], *configuration["learners"]})


def _work(client: Client, look: Callable[[Mapping[str, Object]], Step], timeout_s: float = math.inf) -> None:
    """Take one step after the other until all is done. What fails is tried again."""
    end_s = time.monotonic() + timeout_s
    said = ""
    while True:
        try:
            found = [answer.node for answer in client.status(timeout=STATUS_TIMEOUT_S) if answer.node is not None]
            nodes = {node["id"]: node for node in found if node["role"] != "down"}
            step = look(nodes)
            if step.kind in (ADD, REMOVE):
                _take(client, step, nodes)
                continue
            says = step.what
            is_done = step.kind == DONE
        except (OSError, RaftError) as error:  # of Kubernetes, and of the cluster
            says, is_done = str(error), False
        if says != said:
            print(says)
            said = says
        if is_done:
            return
        if time.monotonic() > end_s:
            raise SystemExit(f"gave up after {timeout_s:.0f} s: {says}")
        time.sleep(LOOK_S)


def _take(client: Client, step: Step, nodes: Mapping[str, Object]) -> None:
    member = step.what
    if step.kind == REMOVE:
        client.remove(member, CHANGE_TIMEOUT_S)
        print(f"{member} is removed")
        return
    node = nodes[member]
    try:
        client.add(member, node["address"], int(node["incarnation"], 16), timeout=CHANGE_TIMEOUT_S)
    except InvalidChange:  # the cluster knows it with the disk that it has lost
        client.remove(member, CHANGE_TIMEOUT_S)
        raise
    print(f"{member} is a voter")


if __name__ == "__main__":
    given = json.loads(os.environ["RELEASE"])
    api = Kubernetes(given.pop("namespace"), given.pop("labels"))
    {"prepare": prepare, "settle": settle}[sys.argv[1]](Release(**given), api)
