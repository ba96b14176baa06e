"""Packs Quorate from this checkout for instances without access to a package index: `bundle.py FILE.tar`.

The archive holds the wheels of this checkout, of a custom state machine's project if there is one, and of all their
dependencies, and a `requirements.txt` with their hashes. It also holds pip, and boto3 for `quorate-machine`. An
instance unpacks it and runs:

    pip install --no-index --find-links . --require-hashes --requirement requirements.txt

The same wheels produce the same archive.
"""

import argparse
import hashlib
import io
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import venv
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[2]
NOT_SOURCE = shutil.ignore_patterns(".*", "__pycache__", "*.egg-info", "build", "dist", "data", "docs", "ops", "tests")
EXTRA = ("pip >=23.1", "boto3 >=1.35,<2")
PYTHON = "3.11"  # as in Debian 12, which the instances run
GLIBC_MINOR = 36  # the same
OLDEST_GLIBC_MINOR = 17
EPOCH = 315532800  # 1980-01-01, the first day that a wheel can name
# What `quorate serve` does with its `machine` setting.
LOAD_MACHINE = """
import sys
from quorate.runtime.machines import MachineFactory
from quorate.raft.errors import PortableError
try:
    MachineFactory(sys.argv[1], "state_machine")
except PortableError as error:
    sys.exit(str(error))
"""


def main() -> None:
    """Write the archive that the command line asks for."""
    parser = argparse.ArgumentParser(description="Pack Quorate from this checkout for instances that run Debian 12.")
    parser.add_argument("file", type=Path, help="the archive to write")
    parser.add_argument("--architecture", choices=("arm64", "x86_64"), default="arm64", help="of the instances")
    parser.add_argument("--project", metavar="DIRECTORY", help="a Python project to add, with its dependencies")
    parser.add_argument("--machine", metavar="MODULE:CLASS", help="fail unless this state machine can be loaded")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        scratch = Path(name)
        venv.create(scratch / "venv", with_pip=True)
        wheels = build(scratch, Path(arguments.project).resolve() if arguments.project else None)
        if arguments.machine:
            check_machine(scratch, wheels, arguments.machine)
        pack(download(scratch, wheels, arguments.architecture), scratch / "finished")
        arguments.file.parent.mkdir(parents=True, exist_ok=True)
        shutil.move(scratch / "finished", arguments.file)


def build(scratch: Path, project: Path | None) -> list[Path]:
    """Build the wheels of this checkout and of the project."""
    source, built = scratch / "source", scratch / "built"
    shutil.copytree(CHECKOUT, source, ignore=NOT_SOURCE)  # a build leaves files beside the sources
    for directory in [source, project] if project else [source]:
        failure = "pip could not build a wheel; see its output above."
        python(scratch, "-m", "pip", "wheel", "--no-deps", "--wheel-dir", built, directory, failure=failure)
    return sorted(built.iterdir())


def check_machine(scratch: Path, wheels: list[Path], machine: str) -> None:
    """Load the state machine, so that a typo or an undeclared dependency fails the apply and not a new instance."""
    python(scratch, "-m", "pip", "install", *wheels, failure="pip could not install the project; see its output above.")
    failure = f"Members could not load {machine}. Check the name, and the modules and dependencies in pyproject.toml."
    python(scratch, "-c", LOAD_MACHINE, machine, failure=failure)


def download(scratch: Path, wheels: list[Path], architecture: str) -> list[Path]:
    """Return the wheels together with their dependencies for the instances' platform, sorted by name."""
    cpu = {"arm64": "aarch64"}.get(architecture, architecture)
    platforms = [f"manylinux_2_{minor}_{cpu}" for minor in range(GLIBC_MINOR, OLDEST_GLIBC_MINOR - 1, -1)]
    target = ["--only-binary=:all:", "--python-version", PYTHON, "--implementation", "cp"]
    for platform in [*platforms, f"manylinux2014_{cpu}"]:
        target += ["--platform", platform]
    failure = f"Every package needs a wheel for Python {PYTHON} on Linux {cpu}; see pip's output above."
    python(scratch, "-m", "pip", "download", *target, "--dest", scratch / "wheels", *wheels, *EXTRA, failure=failure)
    return sorted((scratch / "wheels").iterdir())


def python(scratch: Path, *arguments: str | Path, failure: str) -> None:
    """Run the scratch environment's Python, where it can import only what is installed. Exit if it fails."""
    done = subprocess.run(
        [scratch / "venv" / "bin" / "python", "-I", *arguments],
        cwd=scratch / "venv",
        env={**os.environ, "SOURCE_DATE_EPOCH": str(EPOCH), "PIP_DISABLE_PIP_VERSION_CHECK": "1"},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    if done.returncode != 0:
        sys.exit(f"{done.stdout}\n{failure}")


def pack(wheels: list[Path], file: Path) -> None:
    """Write wheels and their hashes to an archive."""
    contents = {wheel.name: wheel.read_bytes() for wheel in wheels}
    requirements = "".join(
        f"{'=='.join(name.split('-')[:2])} --hash=sha256:{hashlib.sha256(content).hexdigest()}\n"
        for name, content in contents.items()
    )
    with tarfile.open(file, "w") as archive:
        for name, content in {"requirements.txt": requirements.encode(), **contents}.items():
            member = tarfile.TarInfo(name)
            member.size, member.mtime = len(content), EPOCH
            archive.addfile(member, io.BytesIO(content))


if __name__ == "__main__":
    main()
