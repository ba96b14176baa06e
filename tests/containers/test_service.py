"""The image and the Compose recipe of docs/deploy.md."""

import json
import shutil
import subprocess
import sys

import pytest

from tests.containers.image import ENVIRONMENT, image, package_index
from tests.containers.podman import attempt, podman, program
from tests.docs.pages import CHECKOUT, blocks, commands_under
from tests.support.waiting import until

PAGE = blocks((CHECKOUT / "docs" / "deploy.md").read_text(encoding="utf-8"))
PLAIN, WITH_PACKAGES = [block.text for block in PAGE if block.language == "dockerfile"]
FOLDER = "examples/compose"
IMAGE = "localhost/tickets:1"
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


@pytest.fixture
def shell(request, tmp_path):
    """A function that runs commands beside a copy of the example, whose network has the options in the parameter."""
    (tmp_path / "Dockerfile").write_text(PLAIN.replace("registry.example/quorate:1", image()))
    podman("build", "--tag", IMAGE, "--file", tmp_path / "Dockerfile", CHECKOUT / "examples" / "web", env=ENVIRONMENT)
    text = (CHECKOUT / FOLDER / "compose.yaml").read_text(encoding="utf-8")
    (tmp_path / FOLDER).mkdir(parents=True)
    (tmp_path / FOLDER / "compose.yaml").write_text(text.replace("registry.example/tickets:1", IMAGE) + OWN_NETWORK)
    prelude = f"""
        docker() {{ shift; {program("podman-compose")} --podman-path {program()} "$@"; }}
        quorate() {{ {sys.executable} -m quorate "$@"; }}
    """

    def run(commands, folder=FOLDER):
        subprocess.run(["bash", "-ec", prelude + commands], cwd=tmp_path / folder, env=ENVIRONMENT, check=True)

    podman("network", "create", *request.param, "tickets")
    yield run
    for each in replicas():
        print(each, attempt("logs", each).stderr)
    podman("rm", "--force", "--time=0", "--volumes", *replicas())
    run("docker compose down")
    podman("network", "rm", "tickets")


def replicas():
    return podman("ps", "--all", "--filter=label=com.docker.compose.project=tickets", "--format={{.Names}}").split()


def sell_at_each_replica():
    numbers = []
    for each in replicas():
        request = ("exec", "tickets_web_1", "python3", "-c", REQUEST, each)
        until(lambda request=request: attempt(*request, "GET", "/readyz").returncode == 0, f"is {each} ready", 90)
        numbers.append(int(podman(*request, "POST", "/tickets")))
    return numbers


@pytest.mark.contract("M23", "M25")
@pytest.mark.parametrize("shell", [["--subnet=fd51:7102::/64"], []], ids=["IPv6 only", "IPv4"], indirect=True)
def test_replicas_survive_a_restart_and_come_back_from_a_backup_after_down(shell):
    start, scale, back_up, restore = commands_under("Compose", "deploy.md")

    shell(start, folder=".")
    assert sell_at_each_replica() == [1, 2, 3]

    shell(scale)
    assert sell_at_each_replica() == [4, 5, 6, 7, 8]
    listed = json.loads(podman("exec", "tickets_web_1", "quorate", "member", "list", "--json", "--timeout=60"))
    assert sorted(each["part"] for each in listed["members"]) == 2 * ["learner"] + 3 * ["voter"]

    podman("stop", *replicas())
    podman("start", *replicas())
    assert sell_at_each_replica() == [9, 10, 11, 12, 13]

    shell(back_up)
    shell("docker compose down --remove-orphans")
    assert replicas() == []
    shell(restore)
    assert sell_at_each_replica() == [14, 15, 16]


def test_image_with_packages_prefers_them_to_its_own(tmp_path):
    (tmp_path / "Dockerfile").write_text(WITH_PACKAGES.replace("registry.example/quorate:1", image()))
    (tmp_path / "requirements.txt").write_text("fastapi\npython-slugify\n")
    shutil.copy(CHECKOUT / "examples" / "web" / "tickets.py", tmp_path)
    podman("build", "--tag", "localhost/packages", *package_index(), tmp_path, env=ENVIRONMENT)
    code = "import fastapi, slugify, tickets; print(fastapi.__file__)"
    options = ("--rm", "--network=none", "--env=QUORATE_GUEST=1", "--entrypoint=python3")

    assert podman("run", *options, "localhost/packages", "-c", code) == "/app/fastapi/__init__.py"
