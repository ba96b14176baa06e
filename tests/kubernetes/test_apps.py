"""The manifests and values of docs/kubernetes-apps.md, and the failures of the chart's own jobs."""

import json

import pytest

from tests.docs.pages import blocks
from tests.helm.chart import read
from tests.kubernetes.cluster import CURL, REPOSITORY
from tests.kubernetes.namespace import TIMEOUT
from tests.kubernetes.release import NAME, Release
from tests.kubernetes.waiting import eventually
from tests.support.daemons import CHECKOUT

EXAMPLES = CHECKOUT / "examples"
PEER_PORT = 7101
NEVER = "0 0 30 2 *"


def documented(word):
    """Return the page's only YAML block that contains a word."""
    page = blocks((CHECKOUT / "docs" / "kubernetes-apps.md").read_text(encoding="utf-8"))
    [text] = [block.text for block in page if block.language == "yaml" and word in block.text]
    return text


@pytest.fixture(scope="module")
def running(request, new_namespace, tag):
    """Three members with the scheduler from a ConfigMap."""
    release = Release(new_namespace(request), tag)
    release.namespace.kubectl("create", "configmap", "scheduler-1", f"--from-file={EXAMPLES / 'scheduler.py'}")
    release.install(**read(documented("extraVolumes"))[0])
    return release


def create_secret(namespace, name, key, text):
    namespace.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": {key: text}})


def test_program_in_another_namespace_writes_with_a_token_until_it_is_revoked(running, namespace, app_tag):
    # `tag` may be "latest", which Kubernetes always pulls, and there is no registry.
    manifest = documented("kind: Pod").replace("registry.example/quorate:1", f"{REPOSITORY}:{app_tag}")
    manifest = manifest.replace("q-quorate.default", f"{NAME}.{running.namespace.name}")

    def exit_code():
        namespace.kubectl("apply", "--filename=-", given=manifest)
        code = "jsonpath={.status.containerStatuses[0].state.terminated.exitCode}"
        namespace.kubectl("wait", "pod/shop", f"--for={code}", TIMEOUT)
        found = namespace.kubectl("get", "pod/shop", f"--output={code}")
        namespace.kubectl("delete", "pod/shop")
        return int(found)

    create_secret(namespace, "quorate", "token", running.exec("quorate", "token", "create", "shop"))
    assert exit_code() == 0
    assert running.exec("quorate", "get", "shop/state", "--timeout=60") == "open\n"
    running.quorate("token", "revoke", "shop")
    assert exit_code() == 5


def test_helm_test_changes_no_key_and_fails_without_a_member_or_a_majority(running):
    running.quorate("put", "helm-test", "mine")
    before = running.quorate("get", "--prefix", "")["items"]
    running.test()
    assert running.quorate("get", "--prefix", "")["items"] == before

    def failed_step():
        with pytest.raises(AssertionError, match="failed"):
            running.test()
        pods = running.namespace.get("pods", "--selector=app.kubernetes.io/component=test")["items"]
        status = max(pods, key=lambda pod: pod["metadata"]["creationTimestamp"])["status"]
        steps = status["initContainerStatuses"] + status["containerStatuses"]
        return next(step["name"] for step in steps if step["state"]["terminated"]["exitCode"])

    cut_off = running.namespace.cluster.cut_off
    with cut_off(running.pod(2), PEER_PORT):
        eventually(lambda: not running.own_status(2)["ready"], "has the member noticed")
        assert failed_step() == "status"
        with cut_off(running.pod(1), PEER_PORT):
            assert failed_step() == "lease"
    running.wait()


def test_backup_job_fails_if_the_upload_fails_or_hangs(running, tag):
    namespace = running.namespace
    upload = 'case "$(uname -n)" in fails-*) false ;; hangs-*) sleep infinity ;; esac; test -s /backup/quorate.backup'
    running.upgrade(
        backup={"enabled": True, "schedule": NEVER, "to": "nowhere"},
        transfer={"image": f"{REPOSITORY}:{tag}", "upload": upload},
    )
    for job in ("hangs", "fails", "works"):
        namespace.kubectl("create", "job", job, f"--from=cronjob/{NAME}-backup")

    def outcome(job):
        namespace.kubectl("wait", f"job/{job}", "--for=jsonpath={.status.conditions[0].type}", TIMEOUT)
        return namespace.get("job", job)["status"]["conditions"][0]["reason"]

    assert outcome("works") == "CompletionsReached"
    assert outcome("fails") == "BackoffLimitExceeded"
    hanging = namespace.get("job", "hangs")
    assert (hanging["status"]["active"], hanging["spec"]["activeDeadlineSeconds"]) == (1, 3600)
    namespace.kubectl("patch", "job/hangs", '--patch={"spec": {"activeDeadlineSeconds": 1}}')  # an hour later
    assert outcome("hangs") == "DeadlineExceeded"


def test_gateway_needs_a_token_and_serves_a_renewed_certificate(running):
    namespace = running.namespace
    host = f"{NAME}-gateway.{namespace.name}.svc"
    cert, key = namespace.folder / "cert.pem", namespace.folder / "key.pem"

    def renew():
        request = ("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=gateway")
        namespace.cluster.run(
            "openssl", *request, "-addext", f"subjectAltName=DNS:{host}", "-out", cert, "-keyout", key
        )
        create = ("create", "secret", "tls", "gateway-tls", f"--cert={cert}", f"--key={key}")
        namespace.apply(json.loads(namespace.kubectl(*create, "--dry-run=client", "--output=json")))

    def status(path, *options):
        options = ("--cacert", cert, "--write-out", "\n%{http_code}", *options)
        return int(namespace.cluster.attempt(*CURL, *options, f"https://{host}/v1/{path}").stdout.split()[-1])

    renew()
    running.upgrade(**read(documented("tlsSecret"))[0])
    token = ("--header", f"Authorization: Bearer {running.exec('quorate', 'token', 'create', 'web').strip()}")
    eventually(lambda: status("health", *token) == 200, "does the gateway serve")
    assert status("health") == 401
    assert status("call/submit", *token, "--json", '{"id": "wash"}') == 200
    assert json.loads(running.exec("quorate", "call", "claim", "--timeout=60"))["id"] == "wash"

    selector = "--selector=app.kubernetes.io/component=gateway"
    for pod in namespace.get("pods", selector)["items"]:
        probe = pod["spec"]["containers"][0]["livenessProbe"]["exec"]["command"]
        namespace.kubectl("exec", pod["metadata"]["name"], "--", *probe)

    renew()
    eventually(lambda: status("health", *token) == 200, "is the renewed certificate served")
    running.upgrade(gateway={"enabled": False})
