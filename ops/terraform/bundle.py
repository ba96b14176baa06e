"""Packs Quorate from this checkout for instances without access to a package index: `bundle.py FILE.tar`.

The archive holds the wheels of this checkout, of a custom state machine's project if there is one, and of all their
dependencies, and a `requirements.txt` with their hashes. It also holds boto3 for `quorate-machine`. Debian's Python is
too old, so `python.tar.gz` holds conda-forge's, with pip. An instance extracts that into /opt/quorate, and runs:

    pip install --no-index --find-links . --require-hashes --requirement requirements.txt

The same packages produce the same archive.
"""

import argparse
import gzip
import hashlib
import io
import json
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
BOTO3 = "boto3 >=1.35,<2"
PYTHON = "3.15"
PREFIX = "/opt/quorate"  # where the instances extract Python
CONDA_PLATFORMS = {"arm64": "linux-aarch64", "x86_64": "linux-64"}
# Members need no terminal, window or linker. ncurses also has file names that differ only in case, so micromamba cannot
# install it on a case-insensitive file system, such as that of macOS.
UNUSED_PACKAGES = {"ncurses", "libedit", "readline", "tk", "ld_impl_linux-64", "ld_impl_linux-aarch64"}
GLIBC_MINOR = 36  # as in Debian 12, which the instances run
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
    parser.add_argument("--architecture", choices=CONDA_PLATFORMS, default="arm64", help="of the instances")
    parser.add_argument("--project", metavar="DIRECTORY", help="a Python project to add, with its dependencies")
    parser.add_argument("--machine", metavar="MODULE:CLASS", help="fail unless this state machine can be loaded")
    arguments = parser.parse_args()
    if not shutil.which("micromamba"):
        sys.exit(f"micromamba is not on PATH. Install it: it downloads Python {PYTHON} for the instances.")
    with tempfile.TemporaryDirectory() as name:
        scratch = Path(name)
        venv.create(scratch / "venv", with_pip=True)
        wheels = build(scratch, Path(arguments.project).resolve() if arguments.project else None)
        if arguments.machine:
            check_machine(scratch, wheels, arguments.machine)
        wheels = download(scratch, wheels, arguments.architecture)
        install_python(scratch / "python", arguments.architecture)
        pack(wheels, compress(scratch / "python"), scratch / "finished")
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
    python(scratch, "-m", "pip", "download", *target, "--dest", scratch / "wheels", *wheels, BOTO3, failure=failure)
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


def install_python(directory: Path, architecture: str) -> None:
    """Install the instances' Python, its libraries and pip in a directory, ready to be moved to `PREFIX`."""
    build = f"*_cp{PYTHON.replace('.', '')}"  # not the free-threaded one, which needs other wheels
    plan = json.loads(micromamba_create(directory, architecture, "--dry-run", f"python={PYTHON}.*={build}", "pip"))
    packages = [
        f"{package['name']}={package['version']}={package['build']}"
        for package in plan["actions"]["LINK"]
        if package["name"] not in UNUSED_PACKAGES
    ]
    micromamba_create(directory, architecture, "--no-deps", "--always-copy", "--relocate-prefix", PREFIX, *packages)


def micromamba_create(directory: Path, architecture: str, *arguments: str) -> str:
    """Run `micromamba create` for the instances' platform, and return its JSON. Exit if it fails."""
    platform = CONDA_PLATFORMS[architecture]
    options = ["--yes", "--json", "--no-pyc", "--override-channels", "--channel", "conda-forge"]
    done = subprocess.run(
        ["micromamba", "create", *options, "--platform", platform, "--prefix", directory, *arguments],
        env={**os.environ, "CONDA_OVERRIDE_GLIBC": f"2.{GLIBC_MINOR}"},
        capture_output=True,
        text=True,
    )
    if done.returncode != 0:
        failure = f"micromamba could not get Python {PYTHON} for {platform}; see its output above."
        sys.exit(f"{done.stdout}{done.stderr}\n{failure}")
    return done.stdout


def compress(directory: Path) -> bytes:
    """Return an installed Python as a .tar.gz that does not depend on who installed it, where or when."""

    def normalize(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
        if Path(member.name).name in ("conda-meta", "__pycache__"):
            return None
        member.mode = 0o755 if member.mode & 0o100 else 0o644
        member.mtime = EPOCH
        member.uid = member.gid = 0
        member.uname = member.gname = "root"
        return member

    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w") as archive:
        archive.add(directory, ".", filter=normalize)
    return gzip.compress(content.getvalue(), mtime=EPOCH)


def pack(wheels: list[Path], interpreter: bytes, file: Path) -> None:
    """Write wheels, their hashes and the compressed Python to an archive."""
    contents = {wheel.name: wheel.read_bytes() for wheel in wheels}
    requirements = "".join(
        f"{'=='.join(name.split('-')[:2])} --hash=sha256:{hashlib.sha256(content).hexdigest()}\n"
        for name, content in contents.items()
    )
    files = {"requirements.txt": requirements.encode(), "python.tar.gz": interpreter, **contents}
    with tarfile.open(file, "w") as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size, member.mtime = len(content), EPOCH
            archive.addfile(member, io.BytesIO(content))


if __name__ == "__main__":
    main()
