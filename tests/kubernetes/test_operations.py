"""What operators do to a running release. The scenarios share one release, and each leaves it as it found it."""

import json
import subprocess
import sys
import time

import pytest

from quorate import verify_backup
from tests.helm.chart import deletion_before_restore
from tests.kubernetes.bucket import DOWNLOAD, UPLOAD
from tests.kubernetes.cluster import REPOSITORY
from tests.kubernetes.namespace import TIMEOUT
from tests.kubernetes.release import MEMBERS, NAME, Release, members
from tests.kubernetes.waiting import eventually

TALLY = """\
from quorate import Machine, command

class Tally(Machine):
    count: int

    @command
    def add(self) -> int:
        self.count += 1
        return self.count
"""
MACHINE = {
    "settings": {"machine": "tally:Tally"},
    "extraEnv": [{"name": "PYTHONPATH", "value": "/machine"}],
    "extraVolumes": [{"name": "machine", "configMap": {"name": "machine"}}],
    "extraVolumeMounts": [{"name": "machine", "mountPath": "/machine"}],
}
RARELY = "0 0 29 2 *"  # the scenario starts the job itself
PEER_PORT, CLIENT_PORT = 7101, 7201


@pytest.fixture(scope="module")
def bucket(kubernetes, tmp_path_factory):
    """The URL and the folder of a store for backups."""
    folder = tmp_path_factory.mktemp("bucket")
    with kubernetes.start(sys.executable, "-m", "tests.kubernetes.bucket", folder, stdout=subprocess.PIPE) as server:
        yield server.stdout.readline().strip(), folder
        server.kill()


@pytest.fixture(scope="module")
def running(request, new_namespace, tag, bucket):
    """Three members with a custom state machine and a backup job."""
    url, _ = bucket
    return install(new_namespace(request), tag, backup={"enabled": True, "schedule": RARELY, "to": url})


def install(namespace, tag, **values):
    namespace.kubectl("create", "configmap", "machine", f"--from-literal=tally.py={TALLY}")
    release = Release(namespace, tag)
    release.install(
        **MACHINE, transfer={"image": f"{REPOSITORY}:{tag}", "upload": UPLOAD, "download": DOWNLOAD}, **values
    )
    return release


def add(release, member=0):
    return int(release.exec("quorate", "call", "add", "--timeout=60", member=member))


@pytest.mark.extended
def test_custom_state_machine_runs_and_passes_helm_test(running):
    with running.under_load():
        count = add(running)
        running.test()
        assert add(running, member=2) == count + 1


@pytest.mark.extended
def test_misspelt_setting_is_rejected_and_a_pod_still_restarts(running):
    before = running.containers()
    with running.under_load():
        with pytest.raises(AssertionError, match="snapshot-entrys"):
            running.upgrade(settings={**MACHINE["settings"], "snapshot-entrys": 1000})
        with pytest.raises(AssertionError, match="pre-upgrade hooks failed"):
            running.upgrade(settings={**MACHINE["settings"], "log-format": "jsno"})
        assert "jsno" in running.rejection()
        assert running.containers() == before

        running.restart(1)


@pytest.mark.extended
def test_token_is_revoked_and_secret_rotated_without_restarts(running):
    before = running.containers()
    old = running.namespace.secret(f"{NAME}-secret")["secret"].strip()
    new = running.exec("quorate", "secret", "generate").strip()
    with running.clients() as with_key:
        with running.clients(create_token(running, "leaked")) as revoked:
            running.quorate("token", "revoke", "leaked")
            eventually(lambda: revoked.try_write() != "written", "is the revoked token rejected")

        old_token = create_token(running, "web")
        with running.clients(old_token) as outdated:
            set_secrets(running, old, new)
            outdated.write()
            with running.clients(create_token(running, "web")) as renewed:
                set_secrets(running, new, old)
                renewed.write()
                set_secrets(running, new)
                renewed.write()
            eventually(lambda: outdated.try_write() != "written", "is the old secret's token rejected")
        with_key.write()

    def exit_code(access):
        return running.namespace.cluster.quorate("put", "probe", "written", "--timeout=60", access=access).returncode

    def published_token():
        return running.namespace.secret(f"{NAME}-client")["token"]

    # Programs that start now get working credentials from the chart.
    eventually(lambda: exit_code(running.access(published_token())) == 0, "does the published token work")
    eventually(lambda: exit_code(running.access()) == 0, "does the published key work")
    assert exit_code(running.access(old_token)) == 5
    assert exit_code(running.access(create_token(running, "leaked"))) == 5
    access = running.access()
    for clients in (with_key, revoked, outdated, renewed):
        clients.check(access)
    assert running.containers() == before


def create_token(release, name):
    return release.exec("quorate", "token", "create", name).strip()


def set_secrets(release, *secrets):
    """Take one step of a rotation, and wait until every member has."""

    def loaded():
        status = release.exec("sh", "-c", "quorate status --json || true")  # a new first secret may cause an election
        return [node.get("secrets") for node in json.loads(status).get("nodes", ())]

    before = eventually(lambda: next(filter(None, loaded()), None), "does a member answer")
    patch = json.dumps({"stringData": {"secret": ",".join(secrets)}})
    release.namespace.kubectl("patch", "secret", f"{NAME}-secret", f"--patch={patch}")
    # Any change to a pod makes the kubelet refresh its Secrets at once.
    release.namespace.kubectl("annotate", "pods", MEMBERS, "--overwrite", f"rotated={time.time()}")
    eventually(lambda: [each not in (None, before) for each in loaded()] == [True] * 3, "have all members reloaded")


def test_status_is_healthy_after_scaling_to_five_and_back(running):
    before = running.containers()
    with running.under_load() as clients:
        for replicas in (5, 3):
            running.upgrade(replicas=replicas)
            eventually(lambda: running.voters() == members(replicas), f"do {replicas} members vote")  # noqa: B023
            clients.write()
            assert sorted(node["id"] for node in running.status()) == members(replicas)
    assert before.items() <= running.containers().items()


@pytest.mark.extended
def test_backup_with_member_0_cut_off_restores_every_acknowledged_write(running, bucket, namespace, tag):
    url, folder = bucket
    cut_off = running.namespace.cluster.cut_off
    with running.clients() as clients, cut_off(running.pod(0), PEER_PORT):
        with cut_off(running.pod(0), CLIENT_PORT):
            clients.write()
            committed = running.own_status(1)["commit_index"]
            back_up(running, "unreachable")
            assert verify_backup(folder / "latest").snapshot.index >= committed

        # Now the job reaches member 0, and must not take its old data.
        count = add(running, member=1)
        clients.write()
        began = time.monotonic()
        back_up(running, "stale")
        clients.write()
        assert running.own_status(0)["commit_index"] < verify_backup(folder / "latest").snapshot.index
        assert not running.own_status(0)["ready"]
    running.wait()
    clients.check()

    restored = install(namespace, tag, restore={"from": f"{url}/latest"})
    clients.check(restored.access(), until=began)
    assert add(restored) == count + 1
    eventually(lambda: restored.voters() == members(3), "do all restored members vote")


@pytest.mark.extended
def test_documented_restore_can_be_repeated_after_a_failure_and_keeps_tokens(bucket, namespace, tag):
    def restore(file):
        namespace.helm("uninstall", NAME)
        namespace.kubectl(*deletion_before_restore(NAME))
        release.install(restore={"from": f"{url}/{file}"})

    url, _ = bucket
    release = install(namespace, tag, replicas=1, backup={"enabled": True, "schedule": RARELY, "to": url})
    access = release.access(namespace.secret(f"{NAME}-client")["token"])
    release.quorate("put", "greeting", "hello")
    back_up(release, "now")

    with pytest.raises(AssertionError, match="failed pre-install"):
        restore("missing")
    restore("latest")

    assert namespace.cluster.quorate("get", "greeting", "--timeout=60", access=access).stdout.strip() == "hello"


def back_up(release, job):
    release.namespace.kubectl("create", "job", job, f"--from=cronjob/{NAME}-backup")
    release.namespace.kubectl("wait", f"job/{job}", "--for=jsonpath={.status.conditions[0].type}", TIMEOUT)
    status = release.namespace.get("job", job)["status"]
    assert status.get("succeeded") == 1
    assert not status.get("failed")
