"""The image and the Compose recipe of docs/deploy.md."""

import json
import shutil
import subprocess
import sys

import pytest

from tests.bucket.conftest import s3_server
from tests.bucket.server import environment
from tests.containers.image import ENVIRONMENT, image, package_index
from tests.containers.podman import attempt, podman, program
from tests.docs.pages import CHECKOUT, blocks, commands_under
from tests.support.waiting import until

__all__ = ["s3_server"]

PAGE = blocks((CHECKOUT / "docs" / "deploy.md").read_text(encoding="utf-8"))
PLAIN, WITH_PACKAGES = [block.text for block in PAGE if block.language == "dockerfile"]
FOLDER = "examples/compose"
IMAGE = "localhost/tickets:1"
BUCKET = "s3://my-bucket/tickets"
# Compose's own IPv6 networks have IPv4 too.
OWN_NETWORK = "networks: {default: {name: tickets, external: true}}\n"
REQUEST = """
import http.client, sys
connection = http.client.HTTPConnection(sys.argv[1], 8000, timeout=60)
connection.request(*sys.argv[2:])
response = connection.getresponse()
print(response.read().decode())
sys.exit(response.status != 200)
"""
ASK = ("exec", "tickets_web_1", "python3", "-c", REQUEST)


@pytest.fixture
def shell(request, tmp_path, s3_server):
    """A function that runs commands beside a copy of the example, whose network has the options in the parameter."""
    (tmp_path / "Dockerfile").write_text(PLAIN.replace("registry.example/quorate:1", image()))
    podman("build", "--tag", IMAGE, "--file", tmp_path / "Dockerfile", CHECKOUT / "examples" / "web", env=ENVIRONMENT)
    podman("network", "create", *request.param, "tickets")
    request.addfinalizer(lambda: podman("network", "rm", "--force", "--time=0", "tickets"))
    # The bucket is at the gateway's address, which exists only while a container runs.
    podman("run", "--detach", "--rm", "--network=tickets", "--entrypoint=sleep", IMAGE, "infinity")
    [network] = json.loads(podman("network", "inspect", "tickets"))
    bucket = s3_server.bucket(network["subnets"][0]["gateway"])
    text = (CHECKOUT / FOLDER / "compose.yaml").read_text(encoding="utf-8").replace(BUCKET, bucket.url)
    (tmp_path / FOLDER).mkdir(parents=True)
    (tmp_path / FOLDER / "compose.yaml").write_text(text.replace("registry.example/tickets:1", IMAGE) + OWN_NETWORK)
    variables = environment(bucket.endpoint).items()
    (tmp_path / FOLDER / "bucket.env").write_text("".join(f"{name}={value}\n" for name, value in variables))
    prelude = f"""
        docker() {{ shift; {program("podman-compose")} --podman-path {program()} "$@"; }}
        quorate() {{ {sys.executable} -m quorate "$@"; }}
    """

    def run(commands, folder=FOLDER):
        script = prelude + commands.replace(BUCKET, bucket.url)
        subprocess.run(["bash", "-ec", script], cwd=tmp_path / folder, env=ENVIRONMENT, check=True)

    yield run
    for each in replicas():
        print(each, attempt("logs", each).stderr)
    podman("rm", "--force", "--time=0", "--volumes", *replicas())
    run("docker compose down")


def replicas():
    return podman("ps", "--all", "--filter=label=com.docker.compose.project=tickets", "--format={{.Names}}").split()


def is_ready(replica):
    return attempt(*ASK, replica, "GET", "/readyz").returncode == 0


def sell_at_each_replica():
    numbers = []
    for each in replicas():
        until(lambda each=each: is_ready(each), f"is {each} ready", 90)
        numbers.append(int(podman(*ASK, each, "POST", "/tickets")))
    return numbers


@pytest.mark.contract("M23", "M25", "M28")
@pytest.mark.parametrize("shell", [["--subnet=fd51:7102::/64"], []], ids=["IPv6 only", "IPv4"], indirect=True)
def test_replicas_survive_a_restart_and_down_and_come_back_from_the_bucket_after_a_kill(shell):
    start, scale, replace, restore = commands_under("Compose", "deploy.md")

    shell(start, folder=".")
    assert sell_at_each_replica() == [1, 2, 3]

    shell(scale)
    assert sell_at_each_replica() == [4, 5, 6, 7, 8]
    listed = json.loads(podman("exec", "tickets_web_1", "quorate", "member", "list", "--json", "--timeout=60"))
    assert sorted(each["part"] for each in listed["members"]) == 2 * ["learner"] + 3 * ["voter"]

    podman("stop", *replicas())
    podman("start", *replicas())
    assert sell_at_each_replica() == [9, 10, 11, 12, 13]

    shell(replace)
    assert sell_at_each_replica() == [14, 15, 16]

    shell(replace)  # so that the bucket has every write
    until(lambda: all(map(is_ready, replicas())), "are the replicas ready", 90)
    podman("kill", *replicas())
    podman("rm", "--force", "--time=0", "--volumes", *replicas())
    shell("docker compose up --detach")
    until(lambda: all("quorate restore" in attempt("logs", each).stderr for each in replicas()), "do they wait", 90)
    shell(restore)
    assert sell_at_each_replica() == [17, 18, 19]


def test_image_with_packages_prefers_them_to_its_own(tmp_path):
    (tmp_path / "Dockerfile").write_text(WITH_PACKAGES.replace("registry.example/quorate:1", image()))
    (tmp_path / "requirements.txt").write_text("fastapi\npython-slugify\n")
    shutil.copy(CHECKOUT / "examples" / "web" / "tickets.py", tmp_path)
    podman("build", "--tag", "localhost/packages", *package_index(), tmp_path, env=ENVIRONMENT)
    code = "import fastapi, slugify, tickets; print(fastapi.__file__)"
    options = ("--rm", "--network=none", "--env=QUORATE_GUEST=1", "--entrypoint=python3")

    assert podman("run", *options, "localhost/packages", "-c", code) == "/app/fastapi/__init__.py"
