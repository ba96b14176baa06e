"""Renders the chart with Helm; `tests/helm/fetch` installs the tools."""

import json
import subprocess
from functools import cache

from tests.support.daemons import CHECKOUT
from tests.support.programs import unavailable

CHART = CHECKOUT / "ops" / "helm" / "quorate"
FETCHED = CHECKOUT / ".helm"
VERSIONS = ("3", "4")
RELEASE = "q"
READ = "import json, sys, yaml; json.dump([each for each in yaml.safe_load_all(sys.stdin) if each], sys.stdout)"

DIGEST = "sha256:" + 64 * "0"
KEY = "rq:rM>}U?@Lns47E1%kR.o@n%FcmmsL/@{H8]yf7"

VALUES = {
    "defaults": {},
    "five": {"replicas": 5, "antiAffinity": "required"},
    "one": {"replicas": 1, "podDisruptionBudget": {"enabled": False}, "networkPolicy": {"enabled": False}},
    "open": {"encryption": {"enabled": False}, "persistence": {"enabled": False}, "antiAffinity": "off"},
    "own keys": {
        "encryption": {"existingSecret": "keys", "clients": {"ann": {"key": KEY, "roles": ["client", "admin"]}}}
    },
    "monitored": {
        "monitoring": {name: {"enabled": True} for name in ("serviceMonitor", "prometheusRule", "dashboard")},
        "settings": {"statsd": "statsd:8125", "otlp": "http://collector:4318", "snapshot-entries": 5_000_000},
    },
    "backups": {
        "backup": {"enabled": True, "to": "s3://bucket/folder"},
        "transfer": {"secret": "s3", "env": [{"name": "AWS_REGION", "value": "eu-central-1"}]},
    },
    "restored": {"restore": {"from": "s3://bucket/folder/a.backup"}, "transfer": {"serviceAccountName": "s3"}},
    "placed": {
        "image": {"repository": "registry.example/quorate", "digest": DIGEST},
        "imagePullSecrets": [{"name": "registry"}],
        "persistence": {"storageClass": "fast", "size": "100Gi", "annotations": {"a": "b"}},
        "nodeSelector": {"disk": "fast"},
        "tolerations": [{"key": "only", "operator": "Equal", "value": "databases", "effect": "NoSchedule"}],
        "topologySpreadConstraints": [
            {"maxSkew": 1, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {}}
        ],
        "affinity": {"nodeAffinity": {}},
        "priorityClassName": "high",
        "service": {"type": "LoadBalancer", "annotations": {"a": "b"}},
        "networkPolicy": {"clients": [{"podSelector": {}}]},
    },
    "gateway": {"gateway": {"enabled": True, "tlsSecret": "tls"}},
    "tuned": {
        "initContainers": [{"name": "fetch", "image": "busybox"}],
        "sidecars": [{"name": "proxy", "image": "envoy"}],
        "commonLabels": {"team": "7", "app.kubernetes.io/instance": "ignored"},
        "updateStrategy": {"type": "OnDelete"},
        "probes": {"liveness": {"failureThreshold": 12}},
        "securityContext": {"readOnlyRootFilesystem": False},
    },
    "extended": {
        "extraEnv": [
            {"name": "HOST_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.hostIP"}}},
            {"name": "QUORATE_STATSD", "value": "$(HOST_IP):8125"},
        ],
        "extraVolumes": [{"name": "machines", "configMap": {"name": "machines"}}],
        "extraVolumeMounts": [{"name": "machines", "mountPath": "/machines"}],
        "podAnnotations": {"a": "b"},
        "podLabels": {"c": "d"},
        "serviceAccount": {"create": False, "name": "mine"},
        "jobs": {"serviceAccountName": "mine-too"},
        "fullnameOverride": "a-name-that-is-much-longer-than-those-of-others",
    },
}
"""Sets of values that users may have."""


def tool(place):
    """Where a tool is; skips the test, or fails it where the tools must be, if they are not here."""
    if not (FETCHED / "ready").exists():
        unavailable("no Helm found: run tests/helm/fetch")
    return FETCHED / place


def run(place, *words, given=None):
    """How a tool has ended."""
    return subprocess.run([tool(place), *map(str, words)], input=given, text=True, capture_output=True)


def rendered(values, version=VERSIONS[-1], *words):
    """What `helm template` makes of the chart."""
    done = run(f"{version}/bin/helm", "template", RELEASE, CHART, "--values=-", *words, given=json.dumps(values))
    assert done.returncode == 0, done.stderr
    return done.stdout


def read(text):
    """The objects in a text of YAML."""
    return json.loads(run("checks/bin/python", "-c", READ, given=text).stdout)


@cache
def objects(name):
    """The objects that a set of values makes, by kind and name."""
    return by_name(read(rendered(VALUES[name])))


def named(found, kind, prefix):
    """The one object whose name starts with a prefix; the names of jobs end in a hash."""
    (each,) = [each for (its_kind, name), each in found.items() if its_kind == kind and name.startswith(prefix)]
    return each


def by_name(found):
    return {(each["kind"], each["metadata"]["name"]): each for each in found}


def deletion_before_restore(release):
    """Return the arguments of the `kubectl delete` that the manual runs before a restore."""
    page = (CHECKOUT / "docs" / "kubernetes.md").read_text(encoding="utf-8")
    lines = page.partition("## Back up and restore")[2].partition("restore.from")[0].splitlines()
    (command,) = [line for line in lines if line.startswith("kubectl delete")]
    return command.replace("instance=q", f"instance={release}").split()[1:]
