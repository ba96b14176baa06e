"""The chart's hook and controller, against stand-ins."""

import copy
import json

import pytest

from quorate import AllowList, InvalidChange, KeyPair
from quorate.kubernetes import controller, membership
from quorate.kubernetes.controller import Controller, stuck_pods
from quorate.kubernetes.credentials import Credentials
from quorate.kubernetes.release import Live, Rejected, Release
from quorate.runtime.errors import SettingsError
from quorate.transport_zmq.security import secret
from quorate.transport_zmq.security.secret import Secrets
from quorate.transport_zmq.security.tokens import Token
from tests.helm.chart import KEY, deletion_before_restore, objects
from tests.helm.stand_ins import Kubernetes, Members, claim, cluster, node, release

THREE = ("q-0", "q-1", "q-2")
FIVE = (*THREE, "q-3", "q-4")


@pytest.fixture
def kubernetes():
    return Kubernetes()


@pytest.fixture(autouse=True)
def members(monkeypatch):
    members = Members()
    monkeypatch.setattr(Credentials, "connect", lambda self: members)
    monkeypatch.setattr(controller, "BUSY_S", 0)
    return members


@pytest.fixture
def running(kubernetes, members):
    """A release of three that has bootstrapped its cluster."""
    prepare(release(), kubernetes)
    kubernetes.start()
    members.nodes = cluster(*THREE)
    Controller(release(), kubernetes).reconcile()
    members.changes.clear()
    return kubernetes


@pytest.fixture
def allowed(kubernetes, tmp_path):
    def read():
        (tmp_path / "allowed").write_text(state(kubernetes)["allowed"], encoding="utf-8")
        (tmp_path / "allowed").chmod(0o644)
        return AllowList(tmp_path / "allowed")

    return read


def prepare(release, kubernetes, **environment):
    controller.prepare(release, kubernetes, {"QUORATE_NAME": "q-0", **environment})


def state(kubernetes):
    return kubernetes.data("ConfigMap", "q-cluster")


def bootstraps(kubernetes):
    assert bool(state(kubernetes)["peers"]) == (state(kubernetes)["join"] == "false")
    return bool(state(kubernetes)["peers"])


def public(key):
    return KeyPair(key.strip().encode()).public


def test_chart_and_controller_agree_on_the_release():
    pod = objects("own keys")["Deployment", "q-quorate-controller"]["spec"]["template"]["spec"]
    found = Release(**json.loads(pod["containers"][0]["env"][0]["value"].replace("$$", "$")))
    assert (found.claim, found.clients["ann"]["key"], found.memory_limit) == (claim(), KEY, "2Gi")


# Bootstrap


def test_pods_bootstrap_only_until_one_is_ready(kubernetes, members):
    prepare(release(), kubernetes)
    kubernetes.start()
    members.nodes = {id: each | {"ready": False} for id, each in cluster(*THREE, away=["q-2"]).items()}
    Controller(release(), kubernetes).reconcile()
    assert state(kubernetes)["peers"] == ",".join(f"{id}={id}.q-members.default.svc:7101" for id in THREE)

    members.nodes["q-0"]["ready"] = True
    assert Controller(release(), kubernetes).reconcile() == ("wait", "waiting for q-2")
    assert not bootstraps(kubernetes)


@pytest.mark.parametrize("has_kept_claim", [False, True])
def test_plain_manifests_bootstrap_unless_a_claim_predates_them(kubernetes, has_kept_claim):
    if has_kept_claim:
        kubernetes.create("PersistentVolumeClaim", "data-q-1", {})
    kubernetes.start()
    kubernetes.remove("Pod")
    Controller(release(), kubernetes).reconcile()
    assert bootstraps(kubernetes) != has_kept_claim


@pytest.mark.parametrize(
    ("deleted", "expected"), [((), False), (("ConfigMap",), False), (("PersistentVolumeClaim",), True)]
)
def test_reinstall_bootstraps_only_if_all_data_is_gone(running, members, deleted, expected):
    before = running.data("Secret", "q-secret")
    running.remove("StatefulSet", "Pod", *deleted)
    prepare(release(), running)
    assert bootstraps(running) == expected
    assert running.data("Secret", "q-secret") == before


def test_reinstall_beside_unused_claims_is_rejected(kubernetes):
    kubernetes.create("PersistentVolumeClaim", "data-q-4", {})
    with pytest.raises(Rejected, match="left data in data-q-4"):
        prepare(release(), kubernetes)


def test_backup_is_restored_once_and_only_to_the_first_claim(kubernetes, members):
    prepare(release(restores=True), kubernetes)
    assert [name for kind, name in kubernetes.objects if kind == "PersistentVolumeClaim"] == ["data-q-0"]
    assert (bootstraps(kubernetes), state(kubernetes)["restore"]) == (False, "true")

    kubernetes.start()
    members.nodes = cluster("q-0", new=["q-1"])
    Controller(release(restores=True), kubernetes).reconcile()
    kubernetes.remove("Pod", "PersistentVolumeClaim")
    prepare(release(restores=True), kubernetes)  # Argo CD syncs, and the value is still there
    assert (bootstraps(kubernetes), state(kubernetes)["restore"]) == (False, "false")


def test_failed_restore_is_not_continued_as_an_upgrade(kubernetes):
    prepare(release(restores=True), kubernetes)
    with pytest.raises(Rejected, match=r"a restore has not finished.* delete job .*instance=q` .* pvc data-q-0`"):
        prepare(release(), kubernetes)


def test_terminating_pods_of_an_uninstalled_release_do_not_block_an_install(running):
    running.remove("StatefulSet")
    for id in THREE:
        running.objects["Pod", id]["metadata"]["deletionTimestamp"] = "now"
    prepare(release(encrypted=False), running)
    assert (state(running)["encryption"], bootstraps(running)) == ("off", False)


def test_backup_is_not_restored_beside_old_data(kubernetes):
    kubernetes.create("PersistentVolumeClaim", "data-q-7", {})
    with pytest.raises(Rejected, match="first delete the data of the old one: data-q-7"):
        prepare(release(restores=True), kubernetes)


# Changes that are rejected


@pytest.mark.parametrize(
    ("changes", "environment", "problem"),
    [
        ({}, {"QUORATE_HEARTBEAT_INTERVAL_MS": "900"}, "heartbeat-interval-ms"),
        ({"checks_machine": True}, {"QUORATE_MACHINE": "missing:Machine"}, "missing"),
        ({"encrypted": False}, {}, "Uninstall the release"),
        ({"claim": claim("9Gi")}, {}, "persistence.size .* --cascade=orphan"),
        ({"claim": None}, {}, "persistence.enabled cannot change"),
        ({"quota": "1Gi"}, {}, "at most 320Mi, or resources.limits.memory to 6554Mi"),
        ({"memory_limit": "512Mi"}, {}, "quota of 320Mi .* at most 80Mi"),
        ({"existing_secret": "missing"}, {}, "has no entry `secret`"),
        ({"clients": {"ann": {"key": 40 * "#", "roles": ["client"]}}}, {}, "'ann' is mistyped"),
        ({"clients": {f"eve admin {KEY} #": {"key": KEY, "roles": ["client"]}}}, {}, "cannot hold the name"),
    ],
)
def test_harmful_upgrade_is_rejected_before_anything_changes(running, members, changes, environment, problem):
    before = copy.deepcopy(running.objects)
    with pytest.raises((Rejected, SettingsError), match=problem):
        prepare(release(2, **changes), running, **environment)
    assert (running.objects, members.changes) == (before, [])


def test_equal_size_in_another_unit_is_no_change(running):
    prepare(release(claim=claim("8192Mi")), running)


def test_client_with_the_key_of_another_is_rejected(running):
    key = public(running.data("Secret", "q-client")["client.key"])
    with pytest.raises(Rejected, match="'client' and 'ann' have the same key"):
        prepare(release(clients={"ann": {"key": key, "roles": ["admin"]}}), running)


# Credentials


def test_clients_get_a_key_and_a_token_without_the_admin_role(running, allowed):
    secrets, entries = Secrets(running.data("Secret", "q-secret")["secret"]), running.data("Secret", "q-client")
    assert entries["token"] == Token.create(secrets, "client", "client").encode()
    assert {key: grant.roles for key, grant in allowed().grants.items()} == {public(entries["client.key"]): {"client"}}
    assert running.data("ConfigMap", "q-client")["QUORATE_SERVER_KEY"] == next(iter(secrets.member_keys))


def test_replaced_client_key_leaves_the_allow_list(running, allowed):
    prepare(release(clients={"team # 2": {"key": KEY, "roles": ["admin"]}}), running)
    assert allowed().allows(KEY, "admin")
    prepare(release(clients={"team # 2": {"key": KeyPair.generate().public, "roles": ["admin"]}}), running)
    assert allowed().grant(KEY) is None


def test_clients_get_the_new_key_once_members_present_it(running, members):
    old, new = running.data("Secret", "q-secret")["secret"], secret.generate()
    running.put_secret("q-secret", {"secret": f"{new},{old}"})
    for loaded in (Secrets([old, new]), Secrets([new, old])):
        members.nodes = {id: each | {"secrets": loaded.fingerprints} for id, each in members.nodes.items()}
        Controller(release(), running).reconcile()
        assert running.data("ConfigMap", "q-client")["QUORATE_SERVER_KEY"] == next(iter(loaded.member_keys))


def test_replaced_or_deleted_secret_is_reported_and_not_passed_on(running, members):
    before = running.data("Secret", "q-client")
    members.nodes = {}
    running.put_secret("q-secret", {"secret": secret.generate()})
    with pytest.raises(Rejected, match="none of the secrets that the members use"):
        Controller(release(), running).reconcile()
    del running.objects["Secret", "q-secret"]
    with pytest.raises(Rejected, match="Put it back"):
        Controller(release(), running).reconcile()
    running.remove("ConfigMap")
    with pytest.raises(Rejected, match="Put it back"):
        Controller(release(), running).reconcile()
    assert running.data("Secret", "q-client") == before


@pytest.mark.parametrize("restores", [False, True])
def test_install_waits_for_the_secret_of_a_parent_chart(running, members, restores):
    running.remove("StatefulSet", "Pod", "PersistentVolumeClaim", "Secret")  # leaves an outdated ConfigMap
    members.nodes = {}
    child = release(existing_secret="parents", restores=restores)
    prepare(child, running)
    assert (state(running)["restore"] == "true") == restores
    assert "allowed" not in state(running)

    running.start()
    running.remove("Pod")
    with pytest.raises(Rejected, match="parents needs an entry `secret`"):
        Controller(child, running).reconcile()
    running.put_secret("parents", {"secret": secret.generate()})
    Controller(child, running).reconcile()
    assert {"allowed", "secret-file"} <= state(running).keys()
    assert bootstraps(running) != restores


def test_documented_restore_deletes_the_job_with_the_claims_and_keeps_the_secrets():
    assert deletion_before_restore("q")[:2] == ["delete", "job,pvc,configmap"]


def test_no_secret_is_created_without_encryption(kubernetes):
    prepare(release(encrypted=False), kubernetes)
    assert [name for kind, name in kubernetes.objects if kind == "Secret"] == []
    assert [*kubernetes.data("ConfigMap", "q-client")] == ["QUORATE_ENDPOINTS"]


def test_members_with_a_key_each_are_rejected_while_they_run(running, allowed):
    state_now = running.objects["ConfigMap", "q-cluster"]["data"]
    state_now["allowed"] += "".join(f"{id} peer,admin {KeyPair.generate().public}\n" for id in THREE)
    del running.objects["Secret", "q-secret"]
    before = copy.deepcopy(running.objects)
    with pytest.raises(Rejected, match=r"a key each.* with chart 0\.4\.0 first"):
        prepare(release(), running)
    assert running.objects == before

    running.remove("StatefulSet", "Pod")  # once all have stopped, they can start on a new secret
    prepare(release(), running)
    assert [grant.name for grant in allowed().grants.values()] == ["client"]
    assert (state(running)["encryption"], bootstraps(running)) == ("secret", False)


# Membership


@pytest.mark.parametrize(
    ("nodes", "step"),
    [
        (cluster(*THREE), ("done", "")),
        (cluster(*THREE, "q-3", "q-10"), ("remove", "q-10")),
        (cluster("q-3", *THREE), ("remove", "q-3")),  # the leader
        (cluster(*THREE, "a-board", "other-7"), ("done", "")),
        (cluster(*FIVE, away=["q-1"]), ("remove", "q-4")),
        (cluster(*FIVE, away=["q-3"]), ("remove", "q-3")),
        (cluster("q-3", "q-4", *THREE, away=["q-1", "q-2"]), ("wait", "too few of q-0, q-1, q-2")),
        (cluster(*THREE, away=["q-0"]), ("wait", "there is no leader")),
        ({}, ("wait", "there is no leader")),
    ],
)
def test_scale_down_removes_highest_ordinals_first_and_preserves_availability(nodes, step):
    found = membership.next_removal(release(3), nodes)
    assert found.kind == step[0]
    assert found.what.startswith(step[1])


@pytest.mark.parametrize(
    ("nodes", "step"),
    [
        (cluster(*THREE), ("done", "all pods are members")),
        (cluster("q-0", "q-1", new=["q-2"]), ("add", "q-2")),
        (cluster("q-0", "q-1"), ("wait", "waiting for q-2")),
        (cluster(*THREE, away=["q-2"]), ("wait", "waiting for q-2")),
        (cluster("q-0", "q-1", learners=("q-2",)), ("add", "q-2")),  # it had not caught up in time
        (cluster("q-0", "q-1") | {"q-2": node("q-2", ["q-0", "q-2"], removed=True)}, ("add", "q-2")),
        (cluster("q-1", "q-2", new=["q-0"], away=["q-1"]), ("wait", "there is no leader")),
    ],
)
def test_each_pod_becomes_a_member(nodes, step):
    assert membership.next_addition(release(3), nodes) == step


def test_member_that_lost_its_disk_is_removed_and_added(running, members):
    members.nodes["q-2"] = node("q-2")
    members.refusals = [InvalidChange("q-2", "its id is bound")]
    with pytest.raises(InvalidChange):
        Controller(release(), running).reconcile()
    Controller(release(), running).reconcile()
    assert members.changes == ["remove q-2", "add q-2"]


def test_controller_does_not_undo_a_hook_unless_the_upgrade_never_follows(running, members, monkeypatch):
    previous = Controller(release(), running)
    previous.reconcile()
    prepare(release(1), running)
    previous.reconcile()
    assert members.changes == ["remove q-2", "remove q-1"]

    monkeypatch.setattr(controller, "YIELD_S", 0)
    assert previous.reconcile() == ("add", "q-1")


def test_scale_down_without_a_majority_fails_the_hook(running, members, monkeypatch):
    monkeypatch.setattr(controller, "REMOVALS_S", -1)
    members.nodes = cluster("q-2", "q-0", "q-1", away=["q-1"])
    before = copy.deepcopy(running.objects)
    with pytest.raises(Rejected, match="no pod was removed: too few of q-0, q-1"):
        prepare(release(2), running)
    assert running.objects == before


def test_pods_come_back_if_scaling_down_without_hooks_took_the_majority(running, members):
    def replicas():
        return running.objects["StatefulSet", "q"]["spec"]["replicas"]

    shrinking = Controller(release(1), running)
    running.scale("q", 1)
    members.nodes = {"q-0": node("q-0", THREE)}
    shrinking.reconcile()
    assert replicas() == 3

    members.nodes = cluster(*THREE)
    assert [shrinking.reconcile().kind for _ in range(3)] == ["remove", "remove", "done"]
    assert replicas() == 1


# Rollouts and the quota


@pytest.mark.parametrize(
    ("pods", "restarted"),
    [
        ("old:ready old:ready new:crashing", []),
        ("old:ready old:crashing new:crashing", []),  # the old pod may recover; the new values do not work
        ("old:running old:running new:running", []),  # an election
        ("old:crashing old:crashing old:crashing", ["q-2"]),
        ("old:crashing old:unscheduled new:running", ["q-0", "q-1"]),
        ("old:crashing old:crashing new:unscheduled", ["q-1"]),
        ("old:running:99 old:running:99 new:running", ["q-0", "q-1"]),
        ("new:crashing new:crashing new:crashing", []),
    ],
)
def test_only_pods_that_block_a_working_rollout_are_restarted(running, pods, restarted):
    for ordinal, pod in enumerate(pods.split()):
        revision, status, *since_s = pod.split(":")
        running.put_pod(ordinal, revision, status, *map(int, since_s))
    assert [pod["metadata"]["name"] for pod in stuck_pods(release(), Live(release(), running))] == restarted


def test_all_pods_enter_and_leave_diagnostic_mode_at_once(running):
    template = running.objects["StatefulSet", "q"]["spec"]["template"]
    for is_on in (True, False):
        template["metadata"]["annotations"] = {"quorate/diagnostic": "true"} if is_on else {}
        for ordinal in range(3):
            running.put_pod(ordinal, "old", "ready" if is_on else "running", diagnostic="" if is_on else "true")
        Controller(release(diagnostic=is_on), running).reconcile()
        assert not [name for kind, name in running.objects if kind == "Pod"]


def test_new_cluster_gets_a_quota_that_fits_and_later_only_explicit_ones(kubernetes, members):
    prepare(release(), kubernetes)
    kubernetes.start()
    members.nodes = cluster(*THREE)
    for changes in ({"memory_limit": "512Mi"}, {}, {"quota": "100Mi"}, {"quota": "100Mi"}):
        Controller(release(**changes), kubernetes).reconcile()
    assert members.changes == ["quota 80 MiB", "quota 100 MiB"]
