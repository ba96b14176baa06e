"""Other ways to a running release than `helm install`."""

import json
import shutil

import pytest

from quorate import KeyPair
from tests.kubernetes import previous
from tests.kubernetes.cluster import REPOSITORY
from tests.kubernetes.release import CHART, NAME, WAIT, Release, members
from tests.kubernetes.waiting import eventually
from tests.upgrade.releases import PREVIOUS_LEVEL


@pytest.fixture
def outdated(kubernetes, namespace):
    """Three members of the previous release."""
    release = Release(namespace, previous.TAG)
    release.install(previous.install(kubernetes))
    return release


def test_plain_manifests_install_and_change_a_cluster(release):
    secret = release.namespace.cluster.quorate("secret", "generate").stdout
    release.namespace.kubectl("create", "secret", "generic", "mine", f"--from-literal=secret={secret}")
    encryption = {"existingSecret": "mine"}
    release.apply(encryption=encryption)
    before = release.containers()

    file = release.namespace.folder / "ann.key"
    (keys := KeyPair.generate()).save(file)
    ann = {**release.access(), "QUORATE_CLIENT_KEY_FILE": str(file)}

    def admits_ann():
        return release.namespace.cluster.quorate("put", "ann", "here", "--timeout=60", access=ann).returncode == 0

    with release.under_load():
        release.apply()
        assert not admits_ann()
        release.apply(encryption={**encryption, "clients": {"ann": {"key": keys.public, "roles": ["client"]}}})
        eventually(admits_ann, "is the new key admitted")
    assert release.voters() == members(3)
    assert release.containers() == before


def test_parent_chart_creates_the_secret(release, tag, tmp_path):
    secret = release.namespace.cluster.quorate("secret", "generate").stdout
    manifest = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "mine"}, "stringData": {"secret": secret}}
    shutil.copytree(CHART, tmp_path / "charts" / "quorate")
    (tmp_path / "Chart.yaml").write_text("{apiVersion: v2, name: parent, version: 1.0.0}", encoding="utf-8")
    (tmp_path / "templates").mkdir()
    (tmp_path / "templates" / "secret.yaml").write_text(json.dumps(manifest), encoding="utf-8")
    image = {"repository": REPOSITORY, "tag": tag}

    release.install(tmp_path, quorate={"image": image, "replicas": 1, "encryption": {"existingSecret": "mine"}})

    assert release.voters() == members(1)
    assert release.pod(0)["status"]["containerStatuses"][0]["restartCount"] == 0


def test_previous_release_upgrades_in_place_and_clients_keep_their_key(outdated, tag):
    cluster = outdated.own_status(0)["cluster"]
    with outdated.under_load(), outdated.one_at_a_time():
        outdated.namespace.helm("upgrade", NAME, CHART, "--reuse-values", f"--set-string=image.tag={tag}", *WAIT)
    assert [node["cluster"] for node in outdated.status()] == [cluster] * 3
    assert {outdated.pod(number)["spec"]["containers"][0]["image"] for number in range(3)} == {f"{REPOSITORY}:{tag}"}


def test_upgrade_with_a_pinned_feature_level_can_be_rolled_back(outdated, tag):
    with outdated.under_load(), outdated.one_at_a_time():
        outdated.upgrade(image={"repository": REPOSITORY, "tag": tag}, settings={"feature-level": PREVIOUS_LEVEL})
        outdated.roll_back()
