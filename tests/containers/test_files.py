"""The files in `ops/docker` pass their linters."""

import shutil
import subprocess

from tests.containers.image import COMMAND
from tests.containers.podman import program
from tests.docs.pages import CHECKOUT
from tests.ops.prometheus import RULES, promtool

FOLDER = CHECKOUT / "ops" / "docker"


def test_dockerfile_passes_hadolint():
    done = subprocess.run([program("hadolint"), FOLDER / "Dockerfile"], capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (0, "")


def test_docs_show_the_command_that_the_tests_use():
    assert f"\npodman {' '.join(COMMAND)}\n" in (CHECKOUT / "docs" / "containers.md").read_text(encoding="utf-8")


def test_promtool_accepts_the_prometheus_configuration(tmp_path):
    shutil.copy(RULES, tmp_path)
    shutil.copy(FOLDER / "prometheus.yml", tmp_path)
    assert "SUCCESS: 1 rule files found" in promtool("check", "config", tmp_path / "prometheus.yml")
