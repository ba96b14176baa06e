"""The wheel, the sdist and a git URL, installed in fresh environments and used outside the checkout."""

import json
import os
import re
import shutil
import sys
import sysconfig
import tarfile
import zipfile
from pathlib import Path, PurePosixPath

import pytest

from quorate.layout import PACKAGES
from tests.micro.packages import listed
from tests.support import installed, timeouts

CHECKOUT = Path(__file__).resolve().parents[2]
NOT_SHIPPED = {"tests", "docs", "bench", "ops", "examples"}
KINDS = ("wheel", "sdist")
HERE = Path(__file__).parent
TYPED_PROGRAM = """\
import quorate
from quorate import Client, Config, LocalCluster
from quorate.errors import DamagedStorage

same: tuple[type[quorate.LocalCluster], type[quorate.Client]] = (LocalCluster, Client)
error: type[quorate.DamagedStorage] = DamagedStorage
a: int = LocalCluster  # wrong
b: int = Config()  # wrong
c: int = DamagedStorage  # wrong
d: int = Client  # wrong
"""


def run(command, folder, **environment):
    """Runs a command as a user would: nothing of this process's Python settings reaches it."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
    return timeouts.run(command, 120, {**inherited, **environment}, folder)


def run_to_success(command, folder):
    ran = run(command, folder)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran


@pytest.fixture(scope="module")
def artifacts(tmp_path_factory):
    """What a user may give to pip, by kind. The wheel is built from the sdist, so nothing can be missing there."""
    folder = tmp_path_factory.mktemp("build")
    unwanted = shutil.ignore_patterns(".*", "__pycache__", "build", "dist", "*.egg-info", "ops")
    shutil.copytree(CHECKOUT, folder / "source", ignore=unwanted, symlinks=True)
    assert [file for file in (folder / "source").rglob("*") if file.is_symlink()] == []  # Windows checkouts have none
    author = ["-c", "user.name=Test", "-c", "user.email=test@example.com"]
    for arguments in (["init"], ["add", "."], [*author, "commit", "--message", "Everything"]):
        run_to_success(["git", *arguments], folder / "source")
    run_to_success([sys.executable, "-m", "build", "--no-isolation", "--outdir", "dist", "source"], folder)
    (wheel,) = (folder / "dist").glob("quorate_raft-*-py3-none-any.whl")
    (sdist,) = (folder / "dist").glob("quorate_raft-*.tar.gz")
    return {"wheel": wheel, "sdist": sdist, "git": f"git+{(folder / 'source').as_uri()}"}


@pytest.fixture(scope="module", params=[*KINDS, "git"])
def quorate(request, artifacts, tmp_path_factory):
    """The command of an environment that holds the artifact and borrows its dependencies from this one: offline."""
    environment = tmp_path_factory.mktemp(request.param) / "environment"
    run_to_success([sys.executable, "-m", "venv", "--without-pip", str(environment)], environment.parent)
    places = {"base": str(environment), "platbase": str(environment)}
    site_packages = Path(sysconfig.get_path("purelib", "venv", places))
    # A path in a .pth file comes after the environment's own packages, and .pth files found there are not read:
    # an editable install of the checkout stays out of sight.
    borrowed = dict.fromkeys(sysconfig.get_path(name) for name in ("purelib", "platlib"))
    (site_packages / "borrowed.pth").write_text("\n".join(borrowed) + "\n", encoding="utf-8")
    python = Path(sysconfig.get_path("scripts", "venv", places)) / "python"
    offline = ["--no-index", "--no-deps", "--no-build-isolation", "--ignore-installed", "--disable-pip-version-check"]
    pip = [sys.executable, "-m", "pip", "--python", str(python)]
    run_to_success([*pip, "install", *offline, str(artifacts[request.param])], environment.parent)
    return str(python.with_name("quorate"))


@pytest.fixture(scope="module")
def contents(artifacts):
    """The files in each artifact; those of the sdist without its one top folder."""
    with zipfile.ZipFile(artifacts["wheel"]) as wheel, tarfile.open(artifacts["sdist"]) as sdist:
        in_sdist = [PurePosixPath(*PurePosixPath(member.name).parts[1:]) for member in sdist if member.isfile()]
        return {"wheel": [PurePosixPath(name) for name in wheel.namelist()], "sdist": in_sdist}


def path_in(kind, file):
    """Where an artifact has a file of the checkout."""
    file = PurePosixPath(file)
    return "quorate" / file if kind == "wheel" and file.parts[0] in PACKAGES else file


def test_wheel_has_one_package(contents):
    names = {file.parts[0] for file in contents["wheel"] if not file.parts[0].endswith(".dist-info")}

    assert names == {"quorate"}
    assert PurePosixPath("quorate/py.typed") in contents["wheel"]


@pytest.mark.parametrize("kind", KINDS)
def test_every_module_is_included(contents, kind):
    files = [file for folder in ("quorate", *PACKAGES) for file in (CHECKOUT / folder).rglob("*.py")]

    assert {path_in(kind, file.relative_to(CHECKOUT)) for file in files} <= {*contents[kind]}


def test_build_discards_what_an_earlier_layout_left(tmp_path):
    (tmp_path / "raft").mkdir()
    (tmp_path / "raft" / "__init__.py").touch()

    assert not (installed.build(tmp_path) / "raft").exists()


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("page", ["transport_sim/traces/page", "quorate/runtime/http_port/page"])
def test_all_web_page_assets_are_included(contents, kind, page):
    page = PurePosixPath(page)
    parts = {file.name for file in (CHECKOUT / page).iterdir() if file.is_file()}

    assert {file.name for file in contents[kind] if file.parent == path_in(kind, page)} == parts


@pytest.mark.parametrize("kind", KINDS)
def test_board_program_is_included(contents, kind):
    assert {path_in(kind, file) for file, _ in listed()} <= {*contents[kind]}


@pytest.mark.parametrize("kind", KINDS)
def test_license_is_included(contents, kind):
    assert any(file.name == "LICENSE" for file in contents[kind])


@pytest.mark.parametrize("kind", KINDS)
def test_development_files_are_excluded(contents, kind):
    assert {file.parts[0] for file in contents[kind]} & NOT_SHIPPED == set()


# CI shows that every kind installs, and runs programs from the wheel alone.
wheel_in_ci = pytest.mark.parametrize(
    "quorate",
    ["wheel", pytest.param("sdist", marks=pytest.mark.extended), pytest.param("git", marks=pytest.mark.extended)],
    indirect=True,
)


def test_installed_command_prints_help(quorate, tmp_path):
    ran = run_to_success([quorate, "--help"], tmp_path)

    assert "Usage" in ran.stdout


@wheel_in_ci
def test_a_simulation_runs(quorate, tmp_path):
    ran = run_to_success([quorate, "sim", "run", "--seed", "1", "--seconds", "2", "--nodes", "3", "--json"], tmp_path)

    assert json.loads(ran.stdout)


@wheel_in_ci
def test_pytest_finds_the_plugin(quorate, tmp_path):
    ran = run_to_success([python_of(quorate), "-m", "pytest", "--markers"], tmp_path)

    assert "@pytest.mark.simulation(seeds=20, nodes=3" in ran.stdout


def python_of(quorate):
    return str(Path(quorate).with_name("python"))


@wheel_in_ci
def test_library_and_command_line_work_beside_own_modules_named_like_our_folders(quorate, tmp_path):
    for name in PACKAGES:
        (tmp_path / f"{name}.py").write_text(f"raise SystemExit('Quorate imported {name}')", encoding="utf-8")
    shutil.copy(HERE / "program.py", tmp_path)

    run_to_success([python_of(quorate), "program.py"], tmp_path)
    for arguments in (
        ["sim", "run", "--seed", "1", "--seconds", "1", "--nodes", "3"],
        ["state", "data", "--machine", "quorate:KeyValue"],
        ["boards", "--help"],
    ):
        ran = run([quorate, *arguments], tmp_path, PYTHONPATH=str(tmp_path))
        assert ran.returncode == 0, ran.stderr


@pytest.mark.long
@pytest.mark.parametrize("quorate", ["wheel"], indirect=True)
@pytest.mark.parametrize("checker", ["mypy", "pyright"])
def test_type_checkers_know_the_installed_names(quorate, checker, tmp_path):
    (tmp_path / "program.py").write_text(TYPED_PROGRAM, encoding="utf-8")
    option = {"mypy": "--python-executable", "pyright": "--pythonpath"}[checker]
    command = [sys.executable, "-m", checker, option, python_of(quorate), "program.py"]

    ran = run(command, tmp_path, PYRIGHT_PYTHON_IGNORE_WARNINGS="1")

    rejected = {int(line) for line in re.findall(r"program.py:(\d+)[:\d -]*error", ran.stdout)}
    wrong = {number for number, line in enumerate(TYPED_PROGRAM.splitlines(), 1) if line.endswith("# wrong")}
    assert rejected == wrong, ran.stdout + ran.stderr
