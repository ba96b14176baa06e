"""`ops/terraform/bundle.py` says why it cannot pack a bundle that members could run."""

import shutil
import subprocess
import sys

from tests.docs.pages import CHECKOUT
from tests.machines_aws.machines import FETCHED, HERE, needs

PACKER = CHECKOUT / "ops" / "terraform" / "bundle.py"


def test_missing_micromamba_is_reported(tmp_path):
    done = subprocess.run(
        [sys.executable, PACKER, tmp_path / "bundle.tar"], env={"PATH": str(tmp_path)}, capture_output=True, text=True
    )

    assert done.returncode == 1
    assert done.stderr.startswith("micromamba is not on PATH.")


def test_undeclared_dependency_is_reported_before_anything_is_packed(tmp_path):
    if not FETCHED.exists():  # a sign that pip can reach a package index
        needs("no bundles found")
    project = shutil.copytree(HERE / "project", tmp_path / "project")
    settings = project / "pyproject.toml"
    settings.write_text(settings.read_text().replace(', "roman"', ""))

    done = subprocess.run(
        [sys.executable, PACKER, "--project", project, "--machine", "tickets:Tickets", tmp_path / "bundle.tar"],
        capture_output=True,
        text=True,
    )

    assert done.returncode == 1
    assert "No module named 'roman'" in done.stderr and "Traceback" not in done.stderr
    assert not (tmp_path / "bundle.tar").exists()
