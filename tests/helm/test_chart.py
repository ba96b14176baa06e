"""The rendered chart is valid and matches docs/kubernetes.md."""

import json
import re

import pytest

from quorate.daemon.options import BY_NAME
from tests.docs.pages import CHECKOUT
from tests.helm.chart import CHART, DIGEST, FETCHED, VALUES, VERSIONS, by_name, objects, read, rendered, run

OLDEST = "1.28"  # of Kubernetes, as in Chart.yaml
OF_OPERATORS = "monitoring.coreos.com/v1"
MEMBERS = ("StatefulSet", "q-quorate")


def every_object():
    """All that the sets of values make, each only once."""
    found = {json.dumps(each, sort_keys=True) for name in VALUES for each in objects(name).values()}
    return [text for text in sorted(found) if OF_OPERATORS not in text]


@pytest.mark.parametrize("version", VERSIONS)
def test_helm_lint_passes(version):
    done = run(f"{version}/bin/helm", "lint", "--strict", CHART)
    assert done.returncode == 0, done.stdout


def test_all_helm_versions_render_the_same_manifests():
    for values in VALUES.values():
        lines = [[*filter(str.strip, rendered(values, version).splitlines())] for version in VERSIONS]
        assert lines[0] == lines[1]


def test_manifests_are_valid_for_oldest_and_newest_kubernetes(tmp_path):
    file = tmp_path / "all.yaml"
    file.write_text("\n---\n".join(every_object()), encoding="utf-8")
    newest = run("checks/bin/kubernetes-validate", "--version").stdout.rpartition(".")[0]
    assert newest > OLDEST
    for version in (OLDEST, newest):  # what both know, those between them know, too
        done = run("checks/bin/kubernetes-validate", "--kubernetes-version", version, "--strict", file)
        assert done.returncode == 0, done.stdout + done.stderr


def test_checkov_reports_only_justified_findings(tmp_path):
    fixed = {"image": {"digest": DIGEST}, "transfer": {"image": f"registry.example/aws@{DIGEST}"}}
    file = tmp_path / "all.yaml"
    file.write_text(
        "\n---\n".join(rendered(VALUES[name] | fixed) for name in ("defaults", "backups", "restored")), "utf-8"
    )
    done = run("checks/bin/checkov", "--config-file", CHECKOUT / "tests" / "helm" / "checkov.yaml", "--file", file)
    assert done.returncode == 0, done.stdout + done.stderr


def test_chart_includes_the_project_dashboard_and_alerts():
    for copy, original in (
        ("dashboard.json", "grafana/dashboards/quorate.json"),
        ("quorate.rules.yml", "prometheus/quorate.rules.yml"),
    ):
        original = CHECKOUT / "ops" / original
        assert (CHART / "files" / copy).read_bytes() == original.read_bytes(), f"copy {original} to {copy} of the chart"
    found = objects("monitored")
    assert "No member knows of a leader" in json.dumps(found["PrometheusRule", "q-quorate"])
    assert json.loads(found["ConfigMap", "q-quorate-dashboard"]["data"]["quorate.json"])["uid"] == "quorate"
    (endpoint,) = found["ServiceMonitor", "q-quorate"]["spec"]["endpoints"]
    assert endpoint["relabelings"][0]["replacement"].startswith("quorate")  # so that the alerts know the job


@pytest.mark.parametrize(
    ("values", "problem"),
    [
        ({"replica": 3}, "replica"),
        ({"replicas": 0}, "replicas"),
        ({"settings": {"peers": "n1=db1:7101"}}, "peers"),
        ({"restore": {"from": "s3://a"}, "persistence": {"enabled": False}}, "restore.from needs persistence.enabled"),
        ({"backup": {"enabled": True}}, "backup.to must say where"),
        ({"backup": {"enabled": True, "to": "s3://a", "member": 3}}, "backup.member must be less than replicas"),
    ],
)
def test_invalid_values_are_rejected(values, problem):
    for version in VERSIONS:
        done = run(f"{version}/bin/helm", "template", "q", CHART, "--values=-", given=json.dumps(values))
        assert done.returncode != 0
        assert problem in done.stderr


def test_parent_chart_can_enable_this_chart_and_pass_global_values():
    assert rendered({"enabled": True, "global": {"imageRegistry": "registry.example"}}) == rendered({})


@pytest.mark.parametrize("name", ["1234", "1e3", "true"])
def test_release_name_is_always_rendered_as_a_string(name):
    done = run(f"{VERSIONS[-1]}/bin/helm", "template", name, CHART)
    labels = [each["metadata"]["labels"]["app.kubernetes.io/instance"] for each in read(done.stdout)]
    assert {*labels} == {name}


def test_settings_reserved_by_the_chart_exist():
    schema = json.loads((CHART / "values.schema.json").read_text(encoding="utf-8"))
    assert {*schema["properties"]["settings"]["propertyNames"]["not"]["enum"]} <= BY_NAME.keys()


def test_settings_reach_the_daemon_unchanged():
    text = objects("monitored")["ConfigMap", "q-quorate"]["data"]["quorate.toml"]
    assert 'snapshot-entries = "5000000"' in text  # and not 5e+06


def test_pods_restart_only_when_member_values_change():
    def template(**values):
        return by_name(read(rendered(values)))[MEMBERS]["spec"]["template"]

    before = template()
    assert (
        template(replicas=5, backup={"enabled": True, "to": "s3://a"}, podDisruptionBudget={"enabled": False}) == before
    )
    assert template(settings={"log-format": "json"}) != before
    assert template(encryption=VALUES["own keys"]["encryption"]) != before


def test_immutable_fields_do_not_depend_on_the_chart_version():
    (claim,) = objects("defaults")[MEMBERS]["spec"]["volumeClaimTemplates"]
    assert "labels" not in claim["metadata"]


def test_container_mounts_only_the_key_of_its_member():
    pod = objects("defaults")[MEMBERS]["spec"]["template"]["spec"]
    secrets = {volume["name"] for volume in pod["volumes"] if "secret" in json.dumps(volume)}
    mounts = [mount for mount in pod["containers"][0]["volumeMounts"] if mount["name"] in secrets]
    assert [mount["subPathExpr"] for mount in mounts] == ["$(QUORATE_NAME).key"]


def test_backup_and_restore_use_the_custom_state_machine():
    values = VALUES["extended"] | VALUES["backups"] | {"restore": {"from": "s3://a"}, "fullnameOverride": "q"}
    found = by_name(read(rendered(values)))
    backup = found["CronJob", "q-backup"]["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    restore = found["Job", "q-restore"]["spec"]["template"]["spec"]
    for pod, container in ((backup, backup["initContainers"][0]), (restore, restore["containers"][0])):
        assert values["extraVolumes"][0] in pod["volumes"]
        assert values["extraVolumeMounts"][0] in container["volumeMounts"]
        assert container["env"] == values["extraEnv"]


def test_jobs_can_access_only_named_objects():
    rules = [rule for (kind, _), each in objects("restored").items() if kind == "Role" for rule in each["rules"]]
    assert len(rules) > 3
    assert all(rule["resourceNames"] for rule in rules)


def test_job_script_survives_kubernetes_variable_expansion():
    job = objects("own keys")["Job", "q-quorate-prepare"]["spec"]["template"]["spec"]["containers"][0]
    program = (CHART / "files" / "members.py").read_text(encoding="utf-8")
    assert re.sub(r"\$\$", "$", job["args"][0]) == program
    assert (FETCHED / "ready").exists()


@pytest.mark.parametrize("tag", ["1.10", 20261224, "20261224"])
def test_numeric_image_tag_is_accepted(tag):
    assert f"image: quorate:{tag}\n" in rendered({"image": {"tag": tag}})
