"""The jobs that keep cluster membership in sync with the pods; tests/kubernetes runs them in a real cluster."""

import importlib.util
import json

import pytest

from quorate import AllowList, InvalidChange, KeyPair, Unavailable
from quorate.client.client_core import EndpointStatus
from tests.helm.chart import CHART, KEY

SPEC = importlib.util.spec_from_file_location("members", CHART / "files" / "members.py")
members = importlib.util.module_from_spec(SPEC)
SPEC.loader.exec_module(members)

DOMAIN = "q-members.default.svc"


class Kubernetes:
    """Remembers what it is given."""

    def __init__(self):
        self.objects = {}
        self._changes = 0

    def get(self, kind, name):
        return self.objects.get((kind, name))

    def apply(self, kind, name, content, version=None):
        before = self.objects.get((kind, name))
        is_newest = version == (before and before["metadata"]["resourceVersion"])
        if not is_newest and (kind == "Secret" or version is not None):
            raise members.KubernetesError(409, "the object has been modified")
        self._changes += 1
        self.objects[kind, name] = {"metadata": {"resourceVersion": str(self._changes)}, **content}

    def delete(self, kind, name):
        self.objects.pop((kind, name), None)

    def scale(self, replicas):
        self.objects["StatefulSet", "q"] = {"spec": {"replicas": replicas}}

    def data(self, kind, name):
        return self.objects[kind, name]["data"]


@pytest.fixture
def kubernetes():
    return Kubernetes()


def release(replicas=3, **more):
    given = {"encrypted": True, "secret": "", "clients": {}, "claim": None, **more}
    return members.Release("q", DOMAIN, replicas, **given)


def node(id, voters=(), learners=(), role="follower", removed=False):
    configuration = {"voters": list(voters), "outgoing": [], "learners": list(learners)}
    known = {"ready": bool(voters) and not removed, "incarnation": "a", "configuration": configuration}
    return {"id": id, "role": role, "term": 1, "removed": removed, **known}


def cluster(*voters, away=(), new=(), learners=()):
    """The status of each node that answers; the first voter leads."""
    nodes = [node(id, voters, learners, "follower" if id != voters[0] else "leader") for id in voters + learners]
    return {each["id"]: each for each in [*nodes, *map(node, new)] if each["id"] not in away}


# Before the StatefulSet


def test_initial_pods_bootstrap_the_cluster_with_their_own_keys(kubernetes):
    members.prepare(release(), kubernetes)

    start = kubernetes.data("ConfigMap", "q-cluster")
    assert start["join"] == "false"
    assert start["peers"] == ",".join(f"q-{number}=q-{number}.{DOMAIN}:7101" for number in range(3))
    keys = kubernetes.data("Secret", "q-keys")
    assert len({*keys.values()}) == members.MAX_MEMBERS
    for_clients = kubernetes.data("ConfigMap", "q-client")
    assert for_clients["QUORATE_ENDPOINTS"].startswith(f"q-0.{DOMAIN}:7201,")
    assert len(for_clients["QUORATE_SERVER_KEY"].split()) == 3


def test_later_pods_wait_to_be_added_without_changing_keys(kubernetes):
    members.prepare(release(), kubernetes)
    kubernetes.scale(3)
    start = kubernetes.data("ConfigMap", "q-cluster")
    start |= {"peers": "", "join": "true"}  # as `settle` does once the cluster is founded
    keys = json.dumps([kubernetes.data("Secret", "q-keys"), kubernetes.data("Secret", "q-client"), start["allowed"]])

    members.prepare(release(5), kubernetes)

    after = kubernetes.data("ConfigMap", "q-cluster")
    assert (after["peers"], after["join"], after["replicas"]) == ("", "true", "5")
    assert keys == json.dumps(
        [kubernetes.data("Secret", "q-keys"), kubernetes.data("Secret", "q-client"), after["allowed"]]
    )
    assert len(kubernetes.data("ConfigMap", "q-client")["QUORATE_SERVER_KEY"].split()) == 5


def test_cluster_without_data_is_bootstrapped_again(kubernetes):
    members.prepare(release(), kubernetes)
    kubernetes.data("ConfigMap", "q-cluster").update(peers="", join="true")

    members.prepare(release(), kubernetes)  # the chart and the claims were deleted, and this was not

    assert kubernetes.data("ConfigMap", "q-cluster")["join"] == "false"


def test_leftover_volume_claims_prevent_bootstrapping_a_second_cluster(kubernetes):
    kubernetes.apply("PersistentVolumeClaim", "data-q-1", {})
    members.prepare(release(), kubernetes)
    assert kubernetes.data("ConfigMap", "q-cluster")["join"] == "true"


def test_restore_creates_a_volume_claim_for_the_first_member_only(kubernetes):
    members.prepare(release(claim={"spec": {}}), kubernetes)
    assert kubernetes.get("PersistentVolumeClaim", "data-q-0")["spec"] == {}
    assert kubernetes.data("ConfigMap", "q-cluster")["join"] == "true"


def test_backup_is_not_restored_over_an_old_clusters_data(kubernetes):
    kubernetes.apply("PersistentVolumeClaim", "data-q-2", {})
    with pytest.raises(SystemExit, match="first delete the data of the old one: data-q-2"):
        members.prepare(release(claim={"spec": {}}), kubernetes)

    kubernetes.scale(3)  # it was restored long ago, and the value is still there
    members.prepare(release(claim={"spec": {}}), kubernetes)
    assert kubernetes.get("PersistentVolumeClaim", "data-q-0") is None


def test_user_supplied_keys_are_used_and_a_missing_one_is_reported(kubernetes):
    kubernetes.apply("Secret", "mine", kubernetes_secret := {"data": {}})
    with pytest.raises(SystemExit, match=r"mine has no q-0\.key, q-1\.key, q-2\.key"):
        members.prepare(release(secret="mine"), kubernetes)

    members.prepare(release(), kubernetes)
    kubernetes_secret["data"].update(kubernetes.data("Secret", "q-keys"))
    kubernetes.objects["Secret", "mine"]["data"] = kubernetes_secret["data"]
    before = kubernetes.data("ConfigMap", "q-cluster")["allowed"]
    members.prepare(release(secret="mine"), kubernetes)
    assert kubernetes.data("ConfigMap", "q-cluster")["allowed"] == before


def test_the_allow_list_has_members_and_clients_with_their_roles(kubernetes, tmp_path):
    members.prepare(release(clients={"ann": {"key": KEY, "roles": ["client", "admin"]}}), kubernetes)
    file = tmp_path / "allowed"
    file.write_text(kubernetes.data("ConfigMap", "q-cluster")["allowed"], encoding="utf-8")

    allowed = AllowList(file)

    assert allowed.allows(KEY, "admin")
    public = KeyPair(members.base64.b64decode(kubernetes.data("Secret", "q-client")["client.key"]).strip()).public
    assert allowed.allows(public, "client")
    assert not allowed.allows(public, "admin")
    assert len(allowed.keys_of("q-2", "peer")) == 1


def test_no_keys_are_created_without_encryption(kubernetes):
    members.prepare(release(encrypted=False), kubernetes)
    assert [name for kind, name in kubernetes.objects if kind == "Secret"] == []
    assert [*kubernetes.data("ConfigMap", "q-client")] == ["QUORATE_ENDPOINTS"]


# Beside the pods


def test_bootstrap_is_disabled_even_if_one_pod_never_started(kubernetes):
    members.prepare(release(), kubernetes)

    step = members.next_step(release(), kubernetes, cluster("q-0", "q-1", "q-2", away=("q-2",)))

    assert step == ("wait", "q-2 must start")
    start = kubernetes.data("ConfigMap", "q-cluster")
    assert (start["peers"], start["join"], start["replicas"]) == ("", "true", "3")


def test_bootstrap_stays_enabled_until_one_pod_is_ready(kubernetes):
    members.prepare(release(), kubernetes)
    found = {id: each | {"ready": False} for id, each in cluster("q-0", "q-1", "q-2").items()}
    assert members.next_step(release(), kubernetes, found) == ("wait", "no member is ready")
    assert kubernetes.data("ConfigMap", "q-cluster")["join"] == "false"


def test_outdated_job_does_not_undo_a_newer_jobs_changes(kubernetes):
    members.prepare(release(), kubernetes)
    get = kubernetes.get

    def get_and_wait(kind, name):
        kubernetes.get = get
        found = get(kind, name)
        members.prepare(release(5), kubernetes)
        return found

    kubernetes.get = get_and_wait
    with pytest.raises(members.KubernetesError, match="has been modified"):
        members.next_step(release(), kubernetes, cluster("q-0", "q-1", "q-2"))
    assert kubernetes.data("ConfigMap", "q-cluster")["replicas"] == "5"
    assert members.next_step(release(), kubernetes, cluster("q-0", "q-1", "q-2")).kind == "done"


def test_new_change_deletes_the_previous_job(kubernetes):
    kubernetes.apply("Job", "q-settle", {})
    members.prepare(release(), kubernetes)
    assert kubernetes.get("Job", "q-settle") is None


# Steps


@pytest.mark.parametrize(
    ("nodes", "step"),
    [
        (cluster("q-0", "q-1", "q-2"), ("done", "")),
        (cluster("q-0", "q-1", "q-2", "q-3", "q-10"), ("remove", "q-10")),
        (cluster("q-3", "q-0", "q-1", "q-2"), ("remove", "q-3")),  # the leader
        (cluster("q-0", "q-1", "q-2", "a-board", "other-7"), ("done", "")),
        (cluster("q-0", "q-1", "q-2", "q-3", "q-4", away=("q-1",)), ("remove", "q-4")),
        (cluster("q-3", "q-4", "q-0", "q-1", "q-2", away=("q-1", "q-2")), ("wait", "too few of q-0, q-1, q-2")),
        (cluster("q-0", "q-1", "q-2", away=("q-0",)), ("wait", "no member leads")),
        ({}, ("wait", "no member leads")),
    ],
)
def test_scale_down_removes_highest_ordinals_first_and_preserves_availability(nodes, step):
    found = members.next_removal(release(3), nodes)
    assert found.kind == step[0]
    assert found.what.startswith(step[1])


@pytest.mark.parametrize(
    ("nodes", "step"),
    [
        (cluster("q-0", "q-1", "q-2"), ("done", "all pods are members")),
        (cluster("q-0", "q-1", new=("q-2",)), ("add", "q-2")),
        (cluster("q-0", "q-1"), ("wait", "q-2 must start")),
        (cluster("q-0", "q-1", "q-2", away=("q-2",)), ("wait", "q-2 must start")),
        (cluster("q-0", "q-1", "q-2", away=("q-2",)) | {"q-2": node("q-2")}, ("add", "q-2")),  # it has lost its disk
        (cluster("q-0", "q-1", learners=("q-2",)), ("add", "q-2")),  # it had not caught up in time
        (cluster("q-0", "q-1") | {"q-2": node("q-2", ["q-0", "q-2"], removed=True)}, ("add", "q-2")),
        (cluster("q-1", "q-2", new=("q-0",), away=("q-1",)), ("wait", "no member leads")),
    ],
)
def test_each_pod_becomes_a_member(nodes, step):
    assert members.next_addition(release(3), nodes) == step


class Client:
    """Answers for a cluster, of which it notes the changes."""

    def __init__(self, nodes, refuses=()):
        self.nodes = nodes
        self.refuses = list(refuses)
        self.changes = []

    def status(self, timeout):
        return [EndpointStatus(id, node, None) for id, node in self.nodes.items()]

    def remove(self, member, timeout):
        self.changes.append(f"remove {member}")

    def add(self, member, address, incarnation, timeout):
        if self.refuses:
            raise self.refuses.pop(0)
        self.changes.append(f"add {member}")
        self.nodes = cluster("q-0", "q-1", "q-2")


def test_replacing_a_member_after_disk_loss_tolerates_failures(monkeypatch, capsys):
    monkeypatch.setattr(members, "LOOK_S", 0)
    without_disk = cluster("q-0", "q-1", "q-2", away=("q-2",)) | {"q-2": {**node("q-2"), "address": "q-2:7101"}}
    client = Client(without_disk, [InvalidChange("q-2", "its id is bound"), Unavailable("nobody answers", 1, {})])
    fails = [OSError("Kubernetes does not answer")]

    def look(nodes):
        if fails:
            raise fails.pop()
        return members.next_addition(release(), nodes)

    members._work(client, look)

    assert client.changes == ["remove q-2", "add q-2"]
    assert "Kubernetes does not answer" in capsys.readouterr().out
