"""The rendered chart is valid and matches docs/kubernetes.md."""

import json
import re
import shutil
import tomllib
from functools import cache
from pathlib import Path

import pytest

from quorate.runtime.options import BY_NAME
from tests.docs.pages import CHECKOUT
from tests.helm.chart import CHART, DIGEST, KEY, VALUES, VERSIONS, by_name, named, objects, read, rendered, run

OLDEST = "1.28"  # of Kubernetes, as in Chart.yaml
OF_OPERATORS = "monitoring.coreos.com/v1"
MEMBERS = ("StatefulSet", "q-quorate")
CLIENT = {"key": KEY, "roles": ["client"]}
PER_MEMBER = {"name", "data-dir", "peers", "join", "advertise", "witness", "witnesses"}
OF_ENCRYPTION = {"secret-file", "key-file", "allow-list", "insecure-bind"}
HOSTILE = ["1234", "1e3", "true", "null", "a: b # c", "x\n---\nkind: Pod", "\"'{[,*&!%@`\\", "$(HOME) $$ {{ . }}"]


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


@pytest.mark.extended
def test_checkov_reports_only_justified_findings(tmp_path):
    fixed = {"image": {"digest": DIGEST}, "transfer": {"image": f"registry.example/aws@{DIGEST}"}}
    file = tmp_path / "all.yaml"
    file.write_text(
        "\n---\n".join(rendered(VALUES[name] | fixed) for name in ("defaults", "backups", "restored", "gateway")),
        "utf-8",
    )
    done = run("checks/bin/checkov", "--config-file", CHECKOUT / "tests" / "helm" / "checkov.yaml", "--file", file)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("values", "problem"),
    [
        ({"replica": 3}, "replica"),
        ({"replicas": 0}, "replicas"),
        ({"settings": {"peers": "n1=db1:7101"}}, "peers"),
        ({"settings": {"snapshot-entrys": 5000}}, "snapshot-entrys"),
        ({"encryption": {"clients": {"ann": CLIENT, "bob": CLIENT}}}, '"ann" and "bob" have the same key'),
        ({"encryption": {"clients": {"ann": CLIENT | {"key": "_" + KEY[1:]}}}}, "key"),
        ({"encryption": {"clients": {"#ops": CLIENT}}}, "#ops"),
        ({"encryption": {"clients": {"eve admin KEY\nann": CLIENT}}}, "eve admin"),
        ({"updateStrategy": {"rollingUpdate": {"maxUnavailable": 2}}}, "maxUnavailable"),
        ({"diagnosticMode": True, "persistence": {"enabled": False}}, "would lose the data"),
        ({"restore": {"from": "s3://a"}, "persistence": {"enabled": False}}, "restore.from needs persistence.enabled"),
        ({"backup": {"enabled": True}}, "backup.to must say where"),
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


def test_schema_knows_every_setting_that_the_chart_does_not_set():
    schema = json.loads((CHART / "values.schema.json").read_text(encoding="utf-8"))
    # The chart's controller manages the membership.
    of_membership = {"discover", "former-discover", "replicas", "remove-absent-after-ms"}
    of_bucket = {"bucket", "bucket-accept-loss"}  # the chart bootstraps by itself, and has its own backups
    others = PER_MEMBER | OF_ENCRYPTION | of_membership | of_bucket
    assert {*schema["properties"]["settings"]["propertyNames"]["enum"]} == BY_NAME.keys() - others


def settings_in(template):
    return tomllib.loads(template["metadata"]["annotations"]["quorate/settings"])


def test_hook_validates_the_settings_that_members_get():
    found = objects("monitored")
    settings = settings_in(found[MEMBERS]["spec"]["template"])
    assert settings["snapshot-entries"] == "5000000"  # and not 5e+06
    assert settings_in(named(found, "Job", "q-quorate-prepare")["spec"]["template"]) == settings


def test_rendered_chart_is_short():
    assert len(rendered({}).splitlines()) < 650


def test_changed_values_rename_every_job():
    def jobs(**values):
        found = by_name(read(rendered(VALUES["restored"] | values, VERSIONS[-1], "--skip-tests")))
        return {name for kind, name in found if kind == "Job"}

    assert jobs()
    assert not jobs() & jobs(replicas=5)  # `kubectl apply` cannot change a Job


def test_chart_renders_no_secret():
    assert not [text for text in every_object() if json.loads(text)["kind"] == "Secret"]  # a sync would replace it


def test_reused_values_of_the_previous_chart_render_the_same_pods(tmp_path):
    chart = shutil.copytree(CHART, tmp_path / "quorate")
    shutil.copy(Path(__file__).with_name("values-0.4.0.yaml"), chart / "values.yaml")  # as --reuse-values does
    values = VALUES["backups"] | VALUES["monitored"]
    done = run(f"{VERSIONS[-1]}/bin/helm", "template", "q", chart, "--values=-", given=json.dumps(values))
    assert done.returncode == 0, done.stderr
    assert by_name(read(done.stdout))[MEMBERS] == by_name(read(rendered(values)))[MEMBERS]


def free_text(schema, text):
    """Values that put the text wherever the schema accepts any string."""
    if schema.get("type") == "string":
        return None if {"enum", "pattern"} & schema.keys() else text
    if schema.get("type") == "array":
        item = free_text(schema.get("items", {}), text)
        return item and [item]
    inner = dict(schema.get("properties", {}))
    if schema.get("additionalProperties") == {"type": "string"}:
        inner["example.com/key"] = {"type": "string"}
    return {name: value for name, each in inner.items() if (value := free_text(each, text))} or None


def leaves(found, path=()):
    if not isinstance(found, dict | list):
        return {path: found}
    items = found.items() if isinstance(found, dict) else enumerate(found)
    return {where: leaf for key, each in items for where, leaf in leaves(each, (*path, key)).items()}


@cache
def rendered_with(text):
    schema = json.loads((CHART / "values.schema.json").read_text(encoding="utf-8"))
    values = free_text(schema, text) | {"settings": {"machine": text}}
    values["image"]["tag"] = text
    for part in (values["backup"], values["gateway"], *values["monitoring"].values()):
        part["enabled"] = True
    return leaves(read(rendered(values, VERSIONS[-1], "--is-upgrade")))


@pytest.mark.parametrize("text", HOSTILE)
def test_every_string_value_stays_text(text):
    plain, found = rendered_with("MARKER"), rendered_with(text)
    assert found.keys() == plain.keys()
    marked = [path for path, leaf in plain.items() if "MARKER" in str(leaf)]
    assert len(marked) > 50
    for path in marked:
        leaf, expected = found[path], plain[path].replace("MARKER", text)
        if path[-1] == "quorate/settings":
            assert tomllib.loads(leaf)["machine"] == text
        elif plain[path].startswith("{"):
            assert json.loads(leaf.replace("$$", "$"))["existing_secret"] == text
        elif ("env" in path and path[-1] == "value") or "args" in path:
            assert leaf == expected.replace("$", "$$"), path  # Kubernetes would expand $(HOME)
        else:
            assert leaf == expected, path


@pytest.mark.parametrize("name", ["true", "null", "y"])
def test_names_that_look_like_other_types_stay_text(name):
    values = VALUES["backups"] | VALUES["monitored"] | {"nameOverride": name, "fullnameOverride": name}
    found = leaves(read(rendered(values, VERSIONS[-1], "--namespace=1234")))
    names = [leaf for path, leaf in found.items() if re.search("name(space)?$", str(path[-1]), re.IGNORECASE)]
    assert {name, "1234"} <= {*names}
    assert {type(leaf) for leaf in names} == {str}


def test_pod_options_reach_the_members():
    values, found = VALUES["tuned"], objects("tuned")
    spec = found[MEMBERS]["spec"]
    pod = spec["template"]["spec"]
    member, *sidecars = pod["containers"]
    assert (pod["initContainers"], sidecars) == (values["initContainers"], values["sidecars"])
    assert spec["updateStrategy"] == {"type": "OnDelete"}
    assert (member["livenessProbe"]["failureThreshold"], member["livenessProbe"]["periodSeconds"]) == (12, 10)
    assert not member["securityContext"]["readOnlyRootFilesystem"]
    assert member["securityContext"]["capabilities"] == {"drop": ["ALL"]}


def test_common_labels_reach_every_object_and_pod_but_no_selector():
    found = objects("tuned")
    templates = [each["spec"]["template"] for each in found.values() if "template" in each.get("spec", {})]
    for each in (*found.values(), *templates):
        labels = each["metadata"]["labels"]
        assert (labels["team"], labels["app.kubernetes.io/instance"]) == ("7", "q")
    assert found[MEMBERS]["spec"]["selector"] == objects("defaults")[MEMBERS]["spec"]["selector"]


def test_diagnostic_pods_run_no_member_and_are_never_killed_or_ready():
    member = by_name(read(rendered({"diagnosticMode": True})))[MEMBERS]["spec"]["template"]["spec"]["containers"][0]
    assert "args" not in member
    assert [name for name in member if name.endswith("Probe")] == ["readinessProbe"]


def test_pods_restart_only_when_member_values_change():
    def template(**values):
        return by_name(read(rendered(values)))[MEMBERS]["spec"]["template"]

    before = template()
    assert (
        template(replicas=5, backup={"enabled": True, "to": "s3://a"}, podDisruptionBudget={"enabled": False}) == before
    )
    assert template(settings={"log-format": "json"}) != before
    assert template(encryption={"clients": {"ann": CLIENT}}, quota="100Mi") == before
    assert "-client" not in json.dumps(before)  # its endpoints would be out of date after scaling


def test_immutable_fields_do_not_depend_on_the_chart_version():
    (claim,) = objects("defaults")[MEMBERS]["spec"]["volumeClaimTemplates"]
    assert "labels" not in claim["metadata"]


def test_jobs_can_access_only_named_objects():
    rules = [rule for (kind, _), each in objects("restored").items() if kind == "Role" for rule in each["rules"]]
    assert len(rules) > 3
    assert all(rule["resourceNames"] for rule in rules)


@pytest.mark.parametrize("tag", ["1.10", 20261224, "20261224"])
def test_numeric_image_tag_is_accepted(tag):
    assert f'image: "quorate:{tag}"\n' in rendered({"image": {"tag": tag}})
