"""Terraform, and a copy of `ops/terraform/` for it to write in."""

import os
import shutil
import subprocess
from contextlib import contextmanager

from tests.docs.pages import CHECKOUT
from tests.support.programs import unavailable

HERE = CHECKOUT / "tests" / "terraform"
SOURCE = CHECKOUT / "ops" / "terraform"
FETCHED = CHECKOUT / ".terraform-tests"
REATTACH = "TF_REATTACH_PROVIDERS"
PACKED = "packed"
PACKER = f"""import sys
with open(sys.argv[-1], "w") as file:
    file.write({PACKED!r})
"""


def program(name):
    """Where a program is; skips the test, or fails it where nothing may be missing, if the tools are not here."""
    found = shutil.which(name, path=os.pathsep.join((os.environ.get("PATH", ""), str(FETCHED / "lint" / "bin"))))
    if found is None or not (FETCHED / "fetched").exists():
        unavailable("the tools for Terraform are missing: run tests/terraform/fetch")
    return found


class Terraform:
    """A copy of `ops/terraform/` in a copy of the checkout.

    Args:
        folder: for the copy; it must not exist.
        environment: the variables of the programs that it starts.
        checkout: of the version to deploy.

    Attributes:
        root: the copy of `ops/terraform/`.
    """

    def __init__(self, folder, environment=os.environ, checkout=CHECKOUT):
        self._terraform = program("terraform")
        self._environment = {**environment, "CHECKPOINT_DISABLE": "1", "TF_IN_AUTOMATION": "1", "TF_INPUT": "0"}
        self._environment.pop("TF_CLI_CONFIG_FILE", None)
        self.root = folder / "ops" / "terraform"
        ignored = shutil.ignore_patterns(".terraform*", "*.tfstate*", "*.tfvars")
        shutil.copytree(checkout / "ops" / "terraform", self.root, ignore=ignored)
        (self.root / "bundle.py").write_text(PACKER, encoding="utf-8")  # the tests of the machines use the real one
        for path in checkout.glob("[!.]*"):
            if path.name != "ops":
                (folder / path.name).symlink_to(path)

    def run(self, command, *arguments, module=".", check=True, **variables):
        """What a command of Terraform says for a module; fails the test if it fails."""
        done = subprocess.run(
            [self._terraform, f"-chdir={self.root / module}", command, *arguments],
            env={**self._environment, **variables},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        assert (done.returncode == 0) == check, done.stdout
        return done.stdout

    def init(self, module=".", provider=6):
        """Run `terraform init` with the given major version of the AWS provider."""
        self.run("init", "-upgrade", f"-plugin-dir={plugins(provider)}", module=module)

    @contextmanager
    def attached(self, module=".", provider=6):
        """Initialize a module, and let all commands share one provider process.

        Otherwise Terraform hashes and starts the provider several times per plan, which takes seconds each time.
        """
        [binary] = plugins(provider).rglob("terraform-provider-aws*")
        process = subprocess.Popen(
            [binary, "-debug"],
            cwd=self.root / module,
            env={**self._environment, "TF_LOG_SDK": "off", "TF_LOG_PROVIDER_AWS": "off"},
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
        )
        with process:
            try:
                line = next(line for line in process.stdout if f"{REATTACH}=" in line)
                self._environment[REATTACH] = line.split("'")[1]
                self.init(module, provider)
                yield
            finally:
                self._environment.pop(REATTACH, None)
                process.kill()


def plugins(provider):
    """The plugin directory with a major version of the AWS provider."""
    return (FETCHED / f"aws-{provider}" / "plugins").resolve()
