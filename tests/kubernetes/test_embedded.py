"""The life of examples/kubernetes/flags.yaml, with the commands that the manual shows."""

import json
import re
import secrets
from contextlib import contextmanager

import pytest

from tests.kubernetes.cluster import CURL
from tests.kubernetes.example import Example
from tests.kubernetes.namespace import TIMEOUT
from tests.kubernetes.waiting import eventually

MANIFEST = "examples/kubernetes/flags.yaml"


class Flags(Example):
    """The service in a namespace.

    Attributes:
        written: the flags that every replica must have.
    """

    NAME = "flags"
    PAGE = "kubernetes-apps.md"

    def __init__(self, namespace, tag, bucket):
        super().__init__(namespace, tag, bucket)
        self.written = []

    def apply(self):
        self.namespace.kubectl("apply", f"--filename={self.namespace.folder / MANIFEST}")

    def write(self):
        name = secrets.token_hex(4)
        self.cluster.run(*CURL, "--fail-with-body", "--request", "PUT", f"{self.url}/{name}")
        self.written.append(name)

    def check(self, replicas):
        """Wait until the Service works. These replicas must hold the seats and exactly the acknowledged writes."""
        self.namespace.kubectl("rollout", "status", "statefulset/flags", TIMEOUT)
        eventually(lambda: self.cluster.attempt(*CURL, self.url).returncode == 0, "is the Service up")
        names = [f"flags-{number}" for number in range(replicas)]
        eventually(lambda: len(self.voters("flags-0") & set(names)) == 3, "do running replicas hold the seats")
        assert len(self.voters("flags-0")) == 3
        self.write()
        for name in names:
            eventually(lambda name=name: self.read(name) == sorted(self.written), f"has {name} every write")

    def read(self, pod):
        """Return a replica's flags, or None if it does not answer."""
        done = self.cluster.attempt(*CURL, "--fail", f"http://{pod}.flags-members.{self.namespace.name}.svc:8000/flags")
        return json.loads(done.stdout or "null")

    def uids(self, kind):
        return {each["metadata"]["uid"] for each in self.namespace.get(kind)["items"]}

    @contextmanager
    def replacing(self, count):
        """After a `with` block, wait until that many pods and claims have been replaced."""
        old = {kind: self.uids(kind) for kind in ("pods", "pvc")}
        yield
        eventually(lambda: all(len(self.uids(kind) - old[kind]) == count for kind in old), "are they replaced")


@pytest.fixture
def flags(namespace, app_tag, new_bucket):
    flags = Flags(namespace, app_tag, new_bucket())
    flags.follow("A StatefulSet", "deploy.md")
    flags.check(3)
    return flags


@pytest.mark.contract("M18")
def test_first_replica_replaces_its_volume_without_failed_requests(flags):
    with flags.under_load():
        with flags.replacing(1):
            flags.follow("Replace a volume")
        eventually(lambda: flags.read("flags-0"), "has it joined")
    flags.check(3)


@pytest.mark.contract("M18")
def test_scales_up_down_and_up_again_and_restarts_without_failed_requests(flags):
    with flags.under_load():
        flags.follow("Scale up")
    flags.check(5)
    claims = flags.uids("pvc")

    with flags.under_load():
        for pod in ("flags-1", "flags-2"):  # so that a replica that will stop gets a seat
            flags.namespace.kubectl("delete", "pod", pod)
            flags.namespace.kubectl("rollout", "status", "statefulset/flags", TIMEOUT)
        assert flags.voters("flags-0") & {"flags-3", "flags-4"}
        flags.follow("Scale down")
    flags.check(3)

    with flags.under_load():
        flags.follow("Scale up")
    flags.check(5)
    assert flags.uids("pvc") == claims

    with flags.under_load():
        flags.apply()
        flags.namespace.kubectl("rollout", "restart", "statefulset/flags")
        flags.namespace.kubectl("rollout", "status", "statefulset/flags", TIMEOUT)
    flags.check(5)


@pytest.mark.contract("M26", "M28")
def test_restarts_from_its_volumes_and_goes_back_to_an_earlier_backup(flags):
    flags.namespace.kubectl("scale", "statefulset/flags", "--replicas=0")
    eventually(lambda: not flags.pods(), "have all replicas stopped")
    flags.follow("Scale up")
    listed = flags.namespace.kubectl("exec", "flags-0", "--", "quorate", "backups")
    backup = max(re.findall(r"s3://\S+\.backup", listed))  # the names sort by time
    saved = flags.written.copy()
    flags.check(5)

    manifest = flags.namespace.folder / MANIFEST
    text = manifest.read_text(encoding="utf-8")
    manifest.write_text(text.replace(flags.bucket, f"{flags.bucket}-2"), encoding="utf-8")
    flags.follow("Restore a backup", backup=backup)
    flags.written = saved
    flags.check(3)
    flags.follow("Scale up")
    flags.check(5)


@pytest.mark.contract("M25")
def test_recovers_from_a_lost_majority(flags):
    flags.isolate("flags-0", "flags-2")
    with flags.replacing(2):
        lost = ("pvc/data-flags-0", "pvc/data-flags-2", "pod/flags-0", "pod/flags-2")
        flags.namespace.kubectl("delete", *lost, "--wait=false")
    flags.wait_until_all_say("quorate recover", 3)

    assert "continues from flags-1" in flags.follow("Recover from a lost majority", typed="y\n")
    flags.check(3)
