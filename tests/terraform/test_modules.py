"""The modules in `ops/terraform/` are well-formed and handle each setting correctly; no test contacts AWS."""

import os
import re
import shutil
import subprocess

import pytest

from quorate.actors.metrics.selection import selected
from tests.terraform.tools import HERE, SOURCE, Terraform, program

MODULES = ("modules/network", "modules/observability", "modules/cluster", ".")
EXAMPLE = "examples/eks"
RECORDER = """#!/bin/sh
echo "$(basename "$0") $*" >> "$RECORD"
[ "$1" != get ] || echo pvc-1
"""


def passes(terraform, module, name):
    """Run the tests of a module."""
    tests = terraform.root / module / "tests"
    tests.mkdir()
    shutil.copy(HERE / f"{name}.tftest.hcl", tests)
    with terraform.attached(module):
        assert "Success!" in terraform.run("test", "-no-color", module=module)


@pytest.mark.parametrize("module", MODULES)
@pytest.mark.extended
def test_module_passes_its_terraform_tests(module, tmp_path):
    passes(Terraform(tmp_path / "checkout"), module, module.removeprefix("modules/").replace(".", "root"))


def test_cloudwatch_alarms_use_only_existing_metrics():
    text = (SOURCE / "modules" / "observability" / "main.tf").read_text(encoding="utf-8")
    names = re.findall(r'^ +metric += "(\w+)"$', text, re.MULTILINE)
    assert len(names) == text.count("silence ")
    assert selected(",".join(names)) == {*names}


@pytest.fixture
def recorded(tmp_path):
    """An environment in which `aws`, `helm` and `kubectl` only append their arguments to the file `RECORD`."""
    programs = tmp_path / "programs"
    programs.mkdir()
    for name in ("aws", "helm", "kubectl"):
        (programs / name).write_text(RECORDER, encoding="utf-8")
        (programs / name).chmod(0o755)
    return {**os.environ, "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}", "RECORD": str(tmp_path / "record")}


@pytest.mark.extended
def test_eks_example_installs_the_chart_on_encrypted_volumes_and_deletes_them(tmp_path, recorded):
    passes(Terraform(tmp_path / "checkout", {**recorded, "QUORATE_DELETE": "prod"}), EXAMPLE, "eks")

    access, storage, install, _, delete, _, wait = (tmp_path / "record").read_text(encoding="utf-8").splitlines()
    assert access.startswith("aws eks update-kubeconfig --region eu-central-1 --name prod --kubeconfig ")
    assert storage == "kubectl apply --filename ./storage-class.yaml"
    assert 'encrypted: "true"' in (SOURCE / EXAMPLE / "storage-class.yaml").read_text(encoding="utf-8")
    assert install.startswith("helm upgrade --install prod ./../../../helm/quorate --namespace prod ")
    assert install.endswith(" --set-string image.repository=registry.example:5000/quorate,image.tag=1.2")
    assert delete.startswith("kubectl delete namespace prod ")
    assert wait.startswith("kubectl wait --for delete persistentvolume/pvc-1 ")


def test_eks_example_deletes_no_volume_without_confirmation(tmp_path, recorded):
    environment = {**recorded, "NAME": "prod", "REGION": "eu-central-1", "QUORATE_DELETE": "production"}

    done = subprocess.run([SOURCE / EXAMPLE / "delete-volumes"], env=environment, capture_output=True, text=True)

    assert done.returncode == 1 and "QUORATE_DELETE=prod." in done.stderr
    assert not (tmp_path / "record").exists()


@pytest.mark.parametrize("folder", [SOURCE, HERE])
def test_the_files_are_formatted(folder):
    checked(program("terraform"), "fmt", "-check", "-diff", "-recursive", folder)


def test_tflint_finds_nothing():
    checked(program("tflint"), "--recursive", f"--chdir={SOURCE}")


@pytest.mark.extended
def test_checkov_finds_nothing():
    checked(program("checkov"), "--config-file", HERE / "checkov.yaml", "--directory", SOURCE)


def checked(*command):
    """Run a command that fails if it finds anything."""
    environment = {name: value for name, value in os.environ.items() if name != "TF_CLI_CONFIG_FILE"}
    done = subprocess.run(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert done.returncode == 0, done.stdout
