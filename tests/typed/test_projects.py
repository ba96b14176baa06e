"""A release's name covers the project's files as the process has loaded them, and the installed packages."""

import importlib
import os
import py_compile
import subprocess
import sys
import time
import tracemalloc
import zipfile
from functools import cache
from itertools import count
from pathlib import Path
from unittest.mock import patch

import pytest

from quorate.typed.releases import project as project_module
from quorate.typed.releases.names import Name
from quorate.typed.releases.project import Project

pytestmark = pytest.mark.contract("T5")

SHOP = """
from quorate import Machine, command
{}

class Shop(Machine):
    @command
    def pay(self) -> int:
        {}
"""
PLAIN = SHOP.format("", "return 1")
SITE = "venv/lib/site-packages"


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(text.encode())


def replace(folder, files):
    time.sleep(0.02)  # a file system's clock is coarse
    write(folder, files)


class Checkouts:
    """Imports each project from a folder of its own, as a new process would."""

    def __init__(self, tmp_path, monkeypatch):
        self._folders = (tmp_path / f"checkout-{number}" for number in count())
        self._tmp_path = tmp_path
        self._path = list(sys.path)
        self._monkeypatch = monkeypatch

    def load(self, files, module="shop", path=("",), prepare=lambda folder: None):
        self.forget()
        self.folder = next(self._folders)
        write(self.folder, files)
        prepare(self.folder)
        self._monkeypatch.setattr(sys, "path", [*(str(self.folder / each) for each in path), *self._path])
        return importlib.import_module(module).Shop

    def parts(self, *arguments, **options):
        return Name(self.load(*arguments, **options), has_project=True).parts

    def files(self, *arguments, **options):
        return {each[5:] for each in self.parts(*arguments, **options) if each.startswith("file ")}

    def forget(self):
        for name, module in list(sys.modules.items()):
            if name in ("shop", "app") or str(self._tmp_path) in repr(vars(module).get("__spec__")):
                del sys.modules[name]


@pytest.fixture
def checkouts(tmp_path, monkeypatch):
    # Each test installs its own import hook, as a new process would, and leaves none behind.
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    monkeypatch.setattr(project_module, "_kept_sources", cache(project_module._kept_sources.__wrapped__))
    checkouts = Checkouts(tmp_path, monkeypatch)
    yield checkouts
    checkouts.forget()


def changed(before, after):
    return {name for name, _ in before.items() ^ after.items()}


def test_project_is_what_python_can_import_from_its_folder(checkouts):
    code = ["manage.py", "fast.so", "app/__init__.py", "app/rules/eu/vat.py", "tools/load.py", "tools/more/x.py"]
    rest = ["app.log", ".hidden.py", ".git/hook.py", "data/n1/x.py", f"{SITE}/lib.py", "old-copy/shop.py"]
    rest += ["app/__pycache__/gone.pyc", "app/node_modules/gyp/x.py", "app/rates.csv", "tools/data/n1/x.py"]

    def link(folder):
        if os.name == "posix":
            (folder / "app" / "loop").symlink_to(folder / "app")
            (folder / "broken.py").symlink_to("nowhere")

    assert checkouts.files(dict.fromkeys(code + rest, "") | {"shop.py": PLAIN}, prepare=link) == {"shop.py", *code}


def test_src_layout_has_the_packages_beside_the_machines(checkouts):
    files = {"src/app/__init__.py": "", "src/app/shop.py": PLAIN, "src/fees/__init__.py": "", "setup.py": ""}

    assert checkouts.files(files, "app.shop", ["src"]) == {"app/__init__.py", "app/shop.py", "fees/__init__.py"}


def test_namespace_package_of_the_machine_counts_whole(checkouts):
    files = {"app/store/shop.py": PLAIN, "app/fees/eu/vat.py": ""}

    assert checkouts.files(files, "app.store.shop") == set(files)


def test_module_of_a_package_has_the_same_project_as_a_script(checkouts):
    files = {"app/__init__.py": "", "app/shop.py": PLAIN, "fees.py": ""}

    assert checkouts.parts(files, "shop", ["app"]) == checkouts.parts(files, "app.shop")


def test_installed_machine_has_only_its_package(checkouts):
    files = {f"{SITE}/app/__init__.py": "", f"{SITE}/app/shop.py": PLAIN, f"{SITE}/other.py": ""}

    assert checkouts.files(files, "app.shop", [SITE]) == {"app/__init__.py", "app/shop.py"}


@pytest.mark.parametrize("file", ["pricing.py", "pricing/__init__.py", "pricing/eu/vat.py"])
@pytest.mark.parametrize("use", [("import pricing", "return pricing"), ("", "import pricing")])
def test_package_from_elsewhere_joins_the_project_unless_it_is_installed(checkouts, use, file):
    def files(place):
        project = {"own/shop.py": SHOP.format(*use), f"{place}/{file}": "", f"{place}/unused.py": ""}
        return checkouts.files(project, path=["own", place])

    assert files("editable") == {"shop.py", file}
    assert files(SITE) == {"shop.py"}


def test_project_without_sources_is_named_by_its_archive_or_its_bytecode(checkouts):
    def archive(folder):
        with zipfile.ZipFile(folder / "app.zip", "w") as zipped:
            zipped.writestr("shop.py", PLAIN)

    def bytecode(folder):
        py_compile.compile(folder / "source.txt", folder / "shop.pyc")

    assert checkouts.files({"README": ""}, path=["app.zip"], prepare=archive) == {"archive"}
    assert checkouts.files({"source.txt": PLAIN}, prepare=bytecode) == {"shop.pyc"}


def test_edit_of_a_module_that_a_command_imports_is_another_release_whether_or_not_it_is_loaded(checkouts):
    def parts(fees, imports=""):
        shop = checkouts.load({"shop.py": SHOP.format("", "from fees import FEE"), "fees.py": fees})
        exec(imports)
        return Name(shop, has_project=True).parts

    first = parts("FEE = 10\n")

    assert "fees" not in sys.modules
    assert first == parts("FEE = 10\n", "import fees") == parts("FEE = 10\r\n")
    assert changed(first, parts("FEE = 12\n")) == {"file fees.py"}


def test_versions_of_packages_count_but_not_those_of_installers_or_vendored_ones(checkouts):
    def parts(*metadata):
        files = {f"{SITE}/{each}/METADATA": "" for each in metadata}
        return checkouts.parts(files | {"shop.py": PLAIN}, path=["", SITE, f"{SITE}/lib/_vendor"])

    first = parts("tz.data-1.0.dist-info", "Old-1-py3.11.egg-info")
    ignored = ["pip-24.dist-info", "lib/_vendor/six-1.dist-info", "app.egg-info", "lib-2.data"]

    assert first == parts("tz_data-1.0.dist-info", "Old-1-py3.11.egg-info", *ignored)
    assert changed(first, parts("tz.data-1.1.dist-info")) == {"package tz_data", "package old"}


def test_process_whose_files_were_replaced_after_the_import_has_a_name_of_its_own(checkouts):
    old = {"shop.py": SHOP.format("import fees", "return 1"), "fees.py": "FEE = 10", "unused.py": ""}
    new = {"fees.py": "FEE = 12", "unused.py": "pass", "lib-2.dist-info/METADATA": ""}

    def stale():
        shop = checkouts.load(old)
        replace(checkouts.folder, new)
        return Name(shop, has_project=True).parts

    assert changed(stale(), checkouts.parts(old | new)) == changed(stale(), stale()) == {"file fees.py", "package lib"}


@pytest.mark.skipif(os.name != "posix", reason="needs symbolic links")
def test_process_whose_link_was_moved_after_the_import_has_a_name_of_its_own(checkouts):
    files = {"v1/shop.py": PLAIN, "v2/shop.py": PLAIN + "FEE = 12"}
    shop = checkouts.load(files, path=["current"], prepare=lambda folder: (folder / "current").symlink_to("v1"))
    time.sleep(0.02)
    (checkouts.folder / "current").unlink()
    (checkouts.folder / "current").symlink_to("v2")

    assert changed(Name(shop, has_project=True).parts, checkouts.parts(files, path=["v2"])) == {"file shop.py"}


def test_link_that_cannot_be_followed_is_ignored(checkouts):
    def link(folder):
        (folder / "logs").symlink_to("logs")

    assert checkouts.parts({"shop.py": PLAIN}, prepare=link) == checkouts.parts({"shop.py": PLAIN})


def test_file_from_a_host_whose_clock_is_ahead_keeps_the_name(checkouts):
    def postdate(folder):
        os.utime(folder / "shop.py", (time.time() + 3600,) * 2)

    assert checkouts.parts({"shop.py": PLAIN}, prepare=postdate) == checkouts.parts({"shop.py": PLAIN})


@pytest.mark.parametrize(
    "body",
    [
        "from app.fees import FEE; return FEE",
        "from .fees import FEE; return FEE",
        "return importlib.import_module('app.fees').FEE",
    ],
)
@pytest.mark.parametrize("package", [{"app/__init__.py": ""}, {}])
def test_command_imports_the_modules_that_were_named_although_a_deploy_has_replaced_them(checkouts, body, package):
    files = {"app/shop.py": SHOP.format("import importlib", body), "app/fees/__init__.py": "from rates import FEE"}
    shop = checkouts.load(files | package | {"rates.py": "FEE = 10"}, "app.shop")
    Name(shop, has_project=True)
    replace(checkouts.folder, {"app/fees/__init__.py": "FEE = 12"})
    (checkouts.folder / "rates.py").unlink()

    assert shop().pay() == 10
    assert importlib.reload(sys.modules["app.fees"]).FEE == 12


def test_imports_are_left_alone_if_the_file_is_unchanged_or_no_command_imports(checkouts):
    Name(checkouts.load({"shop.py": SHOP.format("", "import fees"), "fees.py": ""}), has_project=True)
    assert type(importlib.import_module("fees").__loader__) is importlib.machinery.SourceFileLoader

    Name(checkouts.load({"shop.py": SHOP.format("", "import json"), "fees.py": "FEE = 10"}), has_project=True)
    replace(checkouts.folder, {"fees.py": "FEE = 12"})
    assert importlib.import_module("fees").FEE == 12


LIBRARIES = """
import attrs, os, pydantic
from django.conf import settings
from django.dispatch import Signal

settings.configure(FEE=int(os.environ["FEE"]), HOST=os.getpid())
ITEMS = pydantic.TypeAdapter(list[int])
PAID = Signal()
PAID.connect(lambda **_: None, weak=False)
CODES = {"a", "b", "c"}

@attrs.frozen
class Money:
    cents: int

@pydantic.validate_call
def net(cents: int): return cents - settings.FEE
"""
PRINTING = """
from quorate.typed.releases.names import Name
print(Name(Shop, has_project=True).code.hex())
"""


@pytest.mark.system
def test_processes_of_one_deployment_have_one_name_whatever_objects_their_commands_use(tmp_path):
    source = SHOP.format(LIBRARIES, "return ITEMS, PAID.send(None), CODES, Money(1), net(1), __name__") + PRINTING

    def name(seed, fee, *arguments):
        write(tmp_path / seed, {"shop.py": source})
        environment = os.environ | {"PYTHONHASHSEED": seed, "FEE": fee}
        return subprocess.check_output([sys.executable, *arguments], cwd=tmp_path / seed, env=environment)

    assert name("1", "10", "shop.py") == name("2", "10", "-c", "import setuptools, shop") != name("3", "12", "shop.py")


@pytest.mark.skipif(sys.platform != "linux", reason="other systems reject such a name")
def test_file_whose_name_is_not_utf_8_can_be_reported(checkouts):
    assert checkouts.files({"shop.py": PLAIN, "caf\udce9.py": ""}) == {"shop.py", "caf?.py"}


def test_spare_replica_has_its_members_name(checkouts):
    hooks = checkouts.load({"shop.py": PLAIN})().__quorate__
    alone = hooks.release.own_code

    hooks.name_release("v1")

    assert hooks.initial_copy().__quorate__.release.own_code == hooks.release.own_code
    assert not hooks.release.own_code.startswith(alone)


@pytest.mark.parametrize("module", ["sys", "os"], ids=["built in", "frozen"])
def test_import_of_a_module_without_a_location_installs_no_hook(checkouts, module):
    finders = list(sys.meta_path)

    assert checkouts.files({"shop.py": SHOP.format("", f"import {module}"), "fees.py": ""}) == {"shop.py", "fees.py"}
    assert sys.meta_path == finders


def test_kept_source_does_not_shadow_a_module_that_comes_earlier_on_the_path(checkouts):
    files = {"shop.py": SHOP.format("", "import fees, rates"), "rates.py": "", "fees.py": "FEE = 10"}
    checkouts.parts(files | {f"{SITE}/fees.py": "FEE = 1"}, path=[SITE, ""])
    write(checkouts.folder, {"fees.py": "FEE = 12"})

    assert importlib.import_module("fees").FEE == 1


def test_kept_sources_do_not_include_binaries(checkouts):
    size_bytes = 1 << 20
    shop = checkouts.load({"shop.py": SHOP.format("", "import fast"), "fast.so": "x" * size_bytes})
    Name(shop)
    tracemalloc.start()
    try:
        assert "file fast.so" in Name(shop, has_project=True).parts
        kept_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert kept_bytes < size_bytes


@pytest.mark.parametrize("has_file", [False, True])
def test_search_lists_only_the_folders_of_the_project(tmp_path, monkeypatch, has_file):
    write(tmp_path, {"shop.py": "", "Makefile": "", "app/fees.py": ""})
    monkeypatch.chdir(tmp_path)
    project = Project({"__name__": "shop", "__file__": str(tmp_path / "shop.py") if has_file else None}, 0)
    with patch("os.scandir", wraps=os.scandir) as scandir:
        list(project.parts())

    assert [Path(call.args[0]) for call in scandir.call_args_list] == [tmp_path, tmp_path / "app"] * has_file


@pytest.mark.parametrize(("name", "is_own"), [("generated", True), ("sys", False)])
def test_module_without_a_file_is_the_projects_unless_it_is_pythons(name, is_own):
    assert Project({"__name__": "shop"}, 0).includes({"__name__": name}) is is_own


def test_module_of_an_installed_package_that_runs_as_main_has_that_package(tmp_path):
    folder = tmp_path / SITE / "app"
    project = Project({"__name__": "__main__", "__package__": "app", "__file__": str(folder / "shop.py")}, 0)

    assert project.includes({"__name__": "app.fees", "__package__": "app", "__file__": str(folder / "fees.py")})


def test_search_for_the_top_package_ends_at_a_root_that_has_an_init_file():
    with patch.object(Path, "exists", side_effect=[True] * 10):
        project = Project({"__name__": "shop", "__file__": "/app/shop.py"}, 0)

    assert project.folder == os.path.abspath("/")


@pytest.mark.parametrize(
    ("lazy", "fee"),
    [("import fees", "fees.FEE"), ("from fees import FEE", "FEE"), ("import rates.fees", "rates.fees.FEE")],
)
def test_constant_behind_a_lazy_import_counts_whether_or_not_it_was_used(checkouts, monkeypatch, lazy, fee):
    fees = "import os\nFEE = os.environ['SHOP_FEE']"
    files = {"shop.py": SHOP.format(f"lazy {lazy}", f"return {fee}"), "fees.py": fees, "rates/fees.py": fees}
    files["rates/__init__.py"] = ""

    def code(value, is_used):
        monkeypatch.setenv("SHOP_FEE", value)
        cls = checkouts.load(files)
        if is_used:
            eval(fee, vars(sys.modules["shop"]))
        return Name(cls, has_project=True).code

    assert code("10", is_used=False) == code("10", is_used=True) != code("12", is_used=False)


def test_lazy_import_that_fails_leaves_the_name_to_the_files(checkouts):
    assert "file shop.py" in checkouts.parts({"shop.py": SHOP.format("lazy import absent", "return absent.FEE")})


def test_member_starts_during_the_import_of_a_module_that_its_machine_imports_lazily(tmp_path):
    app = (
        "import quorate, shop\nFEE = 7\n"
        "with quorate.Member(shop.Shop, data_dir='data') as member:\n    print(member.calls.pay())"
    )
    write(tmp_path, {"app.py": app, "shop.py": SHOP.format("lazy import app", "return app.FEE")})
    environment = os.environ | {"QUORATE_DEV": "1"}

    ran = subprocess.run(
        [sys.executable, "-c", "import app"], cwd=tmp_path, env=environment, capture_output=True, timeout=30
    )

    assert ran.stdout.split() == [b"7"], ran.stderr
