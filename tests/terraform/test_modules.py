"""The modules in `ops/terraform/` are well-formed and handle each setting correctly; no test contacts AWS."""

import os
import re
import shutil
import subprocess

import pytest

from actors.metrics.selection import selected
from tests.terraform.tools import HERE, SOURCE, Terraform, program

MODULES = ("modules/network", "modules/observability", "modules/cluster", ".")
EXAMPLE = "examples/eks"
RECORDER = """#!/bin/sh
echo "$(basename "$0") $*" >> "$RECORD"
"""


def passes(terraform, module, name):
    """Run the tests of a module."""
    tests = terraform.root / module / "tests"
    tests.mkdir()
    shutil.copy(HERE / f"{name}.tftest.hcl", tests)
    terraform.init(module)
    assert "Success!" in terraform.run("test", "-no-color", module=module)


@pytest.mark.parametrize("module", MODULES)
def test_module_passes_its_terraform_tests(module, tmp_path):
    passes(Terraform(tmp_path / "checkout"), module, module.removeprefix("modules/").replace(".", "root"))


def test_cloudwatch_alarms_use_only_existing_metrics():
    text = (SOURCE / "modules" / "observability" / "main.tf").read_text(encoding="utf-8")
    names = re.findall(r'^ +metric += "(\w+)"$', text, re.MULTILINE)
    assert len(names) == text.count("silence ")
    assert selected(",".join(names)) == {*names}


def test_the_example_installs_the_chart(tmp_path):
    programs = tmp_path / "programs"
    programs.mkdir()
    for name in ("aws", "helm"):
        (programs / name).write_text(RECORDER, encoding="utf-8")
        (programs / name).chmod(0o755)
    record = tmp_path / "record"
    environment = {**os.environ, "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}", "RECORD": str(record)}
    passes(Terraform(tmp_path / "checkout", environment), EXAMPLE, "eks")
    access, install = record.read_text(encoding="utf-8").splitlines()
    assert access.startswith("aws eks update-kubeconfig --region eu-central-1 --name prod --kubeconfig ")
    assert install.startswith("helm upgrade --install prod ./../../../helm/quorate --namespace prod ")
    assert install.endswith(" --set-string image.repository=registry.example:5000/quorate,image.tag=1.2")


@pytest.mark.parametrize("folder", [SOURCE, HERE])
def test_the_files_are_formatted(folder):
    checked(program("terraform"), "fmt", "-check", "-diff", "-recursive", folder)


def test_tflint_finds_nothing():
    checked(program("tflint"), "--recursive", f"--chdir={SOURCE}")


def test_checkov_finds_nothing():
    checked(program("checkov"), "--config-file", HERE / "checkov.yaml", "--directory", SOURCE)


def checked(*command):
    """Run a command that fails if it finds anything."""
    environment = {name: value for name, value in os.environ.items() if name != "TF_CLI_CONFIG_FILE"}
    done = subprocess.run(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert done.returncode == 0, done.stdout
