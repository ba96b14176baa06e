"""The chart's backup, restore, gateway, network policies and `helm test`, as rendered."""

import json
import subprocess

import pytest

from tests.helm.chart import CHART, VALUES, VERSIONS, by_name, objects, read, rendered, run

OLDEST = "1.28"  # of Kubernetes, as in Chart.yaml
AWKWARD = "a: b # \"c\" 'd' $(HOME) $$\n- e"
GATEWAY = {"enabled": True, "tlsSecret": "1234", "allowHosts": ["*", AWKWARD], "allowOrigins": [AWKWARD]}
SHOP = [{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "shop"}}}]
EVERYTHING = VALUES["extended"] | {
    "fullnameOverride": "q",
    "settings": {"machine": AWKWARD},
    "initContainers": [{"name": "fetch", "image": "fetch"}],
    "backup": {"enabled": True, "to": AWKWARD, "member": 7, "deadlineSeconds": 5_000_000},
    "restore": {"from": AWKWARD},
    "transfer": {"secret": "1234", "serviceAccountName": "true", "download": "echo downloaded"},
    "gateway": GATEWAY,
    "networkPolicy": {"clients": SHOP, "gateway": SHOP},
}


@pytest.fixture(scope="module")
def everything():
    return by_name(read(rendered(EVERYTHING)))


@pytest.fixture
def backup(everything):
    return everything["CronJob", "q-backup"]["spec"]["jobTemplate"]["spec"]["template"]["spec"]


@pytest.fixture
def restore(everything):
    [job] = [each for (kind, name), each in everything.items() if kind == "Job" and name.startswith("q-restore")]
    return job["spec"]["template"]["spec"]


@pytest.fixture
def gateway(everything):
    return everything["Deployment", "q-gateway"]["spec"]["template"]["spec"]


def escaped(text):
    """Return what Kubernetes expands to `text` in a command or a variable."""
    return text.replace("$", "$$")


def test_manifests_and_example_are_valid(tmp_path):
    file = tmp_path / "all.yaml"
    examples = [each.read_text(encoding="utf-8") for each in CHART.parents[2].glob("examples/kubernetes/*.yaml")]
    file.write_text("\n---\n".join([rendered(EVERYTHING), *examples]), encoding="utf-8")
    done = run("checks/bin/kubernetes-validate", "--kubernetes-version", OLDEST, "--strict", file)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("values", "problem"),
    [
        ({"gateway": {"enabled": True}}, "gateway.tlsSecret must name a Secret"),
        ({"gateway": GATEWAY, "encryption": {"enabled": False}}, "gateway.enabled needs encryption.enabled"),
    ],
)
def test_gateway_needs_tls_and_tokens(values, problem):
    done = run(f"{VERSIONS[-1]}/bin/helm", "template", "q", CHART, "--values=-", given=json.dumps(values))
    assert problem in done.stderr


def test_values_stay_text(backup, restore, gateway):
    assert {"name": "TO", "value": escaped(AWKWARD)} in backup["containers"][0]["env"]
    assert backup["containers"][0]["envFrom"] == [{"secretRef": {"name": "1234"}}]
    assert backup["serviceAccountName"] == restore["serviceAccountName"] == "true"
    assert {"name": "FROM", "value": escaped(AWKWARD)} in restore["initContainers"][0]["env"]
    assert f"--machine={escaped(AWKWARD)}" in restore["containers"][0]["args"]
    assert gateway["containers"][0]["args"][-3:] == [
        "--allow-host=*",
        f"--allow-host={escaped(AWKWARD)}",
        f"--allow-origin={escaped(AWKWARD)}",
    ]


def test_backup_depends_on_no_single_member(backup):
    assert "affinity" not in backup
    assert not any("persistentVolumeClaim" in volume for volume in backup["volumes"])


def test_hanging_backup_is_stopped_and_blocks_no_later_one(everything):
    cron = everything["CronJob", "q-backup"]["spec"]
    assert cron["jobTemplate"]["spec"]["activeDeadlineSeconds"] == 5_000_000
    assert cron["concurrencyPolicy"] == "Allow"


def test_upload_and_gateway_get_no_cluster_credentials(backup, gateway):
    assert [mount["name"] for mount in backup["containers"][0]["volumeMounts"]] == ["backup"]
    assert [volume["secret"]["secretName"] for volume in gateway["volumes"]] == [GATEWAY["tlsSecret"]]
    assert [variable["name"] for variable in gateway["containers"][0]["env"]] == ["QUORATE_ENDPOINTS"]


def test_restore_can_import_the_custom_machine(restore):
    [container] = restore["containers"]
    assert restore["initContainers"][1:] == EVERYTHING["initContainers"]
    assert EVERYTHING["extraVolumes"][0] in restore["volumes"]
    assert EVERYTHING["extraVolumeMounts"][0] in container["volumeMounts"]
    assert container["env"][1:] == EVERYTHING["extraEnv"]


@pytest.mark.parametrize(("pending", "printed"), [("true", "downloaded"), ("false", "nothing was restored")])
def test_restore_runs_only_before_the_cluster_exists(restore, tmp_path, pending, printed):
    quorate = tmp_path / "quorate"
    quorate.write_text('#!/bin/sh\necho "$1 downloaded"', encoding="ascii")
    quorate.chmod(0o755)
    for container in (restore["initContainers"][0], restore["containers"][0]):
        command = [*container["command"], *container.get("args", ())]
        output = subprocess.check_output(command, env={"RESTORE": pending, "PATH": f"{tmp_path}:/bin"}, text=True)
        assert output.endswith(f"{printed}\n")


def test_network_policy_admits_other_namespaces_only_to_the_client_port(everything):
    def sources(policy, port):
        rules = [rule for rule in policy["spec"]["ingress"] if {"port": port} in rule["ports"]]
        return [source for rule in rules for source in rule.get("from", ["anyone"])]

    assert "anyone" in sources(objects("defaults")["NetworkPolicy", "q-quorate"], "clients")
    members = everything["NetworkPolicy", "q"]
    release = {"podSelector": {"matchLabels": {"app.kubernetes.io/instance": "q", "app.kubernetes.io/name": "quorate"}}}
    assert sources(members, "clients") == [release, *SHOP]
    assert sources(members, "members") == [{"podSelector": members["spec"]["podSelector"]}]
    assert sources(everything["NetworkPolicy", "q-gateway"], "https") == SHOP


def test_helm_test_writes_beside_any_machine():
    found = by_name(read(rendered({"settings": {"machine": "mine:Mine"}})))
    pod = found["Job", "q-quorate-test"]["spec"]["template"]["spec"]
    assert [each["args"][0] for each in (*pod.get("initContainers", ()), *pod["containers"])] == ["lease", "status"]
