"""The commands in docs/containers.md start a Compose cluster. Prometheus and Grafana cannot be pulled everywhere."""

import re
import shlex
import subprocess

from tests.containers.image import ENVIRONMENT, image
from tests.containers.podman import program
from tests.docs.pages import CHECKOUT, blocks
from tests.support.daemons import Pages, free_ports
from tests.support.waiting import until

FILE = "ops/docker/compose.yaml"
TYPED = f"docker compose -f {FILE} "
MEMBERS = ("n1", "n2", "n3")


def test_documented_compose_commands_start_a_cluster(tmp_path):
    image()
    text = (CHECKOUT / FILE).read_text(encoding="utf-8").replace("../..", str(CHECKOUT))
    pages = []
    for port, inside in re.findall(r"127\.0\.0\.1:(\d+):(\d+)", text):
        address = f"127.0.0.1:{free_ports(1)[0]}"
        text = text.replace(f"127.0.0.1:{port}:", f"{address}:")
        if inside == "7301":
            pages.append(Pages())
            pages[-1].http = address
    file = tmp_path / "compose.yaml"
    file.write_text(text, encoding="utf-8")
    page = blocks((CHECKOUT / "docs" / "containers.md").read_text(encoding="utf-8"))
    typed = [line.removeprefix(TYPED) for block in page for line in block.text.splitlines() if TYPED in line]

    def compose(*arguments):
        command = [program("podman-compose"), "--podman-path", program(), "-f", str(file), *arguments]
        done = subprocess.run(command, capture_output=True, text=True, env=ENVIRONMENT)
        assert done.returncode == 0, f"{arguments}: {done.stdout}{done.stderr}"
        return done.stdout

    up, put, get = map(shlex.split, typed)
    try:
        compose(*up, *MEMBERS)
        until(lambda: all(page.is_ready for page in pages), "are the members ready", 60)
        assert compose(put[0], "-T", *put[1:]) == "ok\n"
        assert compose(get[0], "-T", *get[1:]) == "blue\n"
    finally:
        compose("down", "--volumes")
