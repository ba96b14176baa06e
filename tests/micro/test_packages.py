"""The files installed by `mip` or frozen into firmware are all that a board needs."""

import configparser
import json
import subprocess
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from quorate.micro.build import shrink
from tests.micro import packages
from tests.micro.packages import CHECKOUT, listed, needed
from tests.micropython.interpreters import micropython  # noqa: F401


def test_package_list_has_every_file_a_board_needs():
    assert listed() == [(file, file) for file in needed()], "run `make record`"


def test_package_version_matches_the_project():
    metadata = configparser.ConfigParser()
    metadata.read(CHECKOUT / "setup.cfg")

    assert json.loads(packages.LIST.read_text(encoding="utf-8"))["version"] == metadata["metadata"]["version"]


def test_import_scan_finds_imports_anywhere_in_a_file(tmp_path):
    for file, text in {
        "micro/__init__.py": "",
        "micro/main.py": "def run():\n    from raft.storage import log\n    from .link import Link\n",
        "micro/link.py": "TYPE_CHECKING = False\nif TYPE_CHECKING:\n    import raft.node\n",
        "micro/manifest.py": "import raft.node",
        "raft/__init__.py": "",
        "raft/node.py": "",
        "raft/storage/__init__.py": "from ..entries import Entry",
        "raft/storage/log.py": "import raft.due as due, struct",
        "raft/entries.py": "",
        "raft/due.py": "from . import news",
        "raft/news.py": "",
    }.items():
        (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / file).write_text(text, encoding="utf-8")

    assert needed(tmp_path) == [
        "micro/__init__.py",
        "micro/link.py",
        "micro/main.py",
        "raft/__init__.py",
        "raft/due.py",
        "raft/entries.py",
        "raft/news.py",
        "raft/storage/__init__.py",
        "raft/storage/log.py",
    ]


def test_firmware_freezes_the_built_modules_and_aiorepl(monkeypatch):
    frozen, required = [], []
    monkeypatch.chdir(CHECKOUT / "micro")  # as MicroPython's build does

    def module(path, base_path=".", opt=None):
        assert (CHECKOUT / "micro" / base_path / path).is_file()
        frozen.append(path)

    exec(
        (CHECKOUT / "micro" / "manifest.py").read_text(encoding="utf-8"), {"module": module, "require": required.append}
    )

    assert frozen == [module.file for module in shrink().values()]
    assert required == ["aiorepl"]


class GitHost(SimpleHTTPRequestHandler):
    """Serves the checkout. Addresses in `package.json` are absolute, because `mip` up to 0.3 knows no others."""

    def do_GET(self):
        if self.path != "/package.json":
            super().do_GET()
            return
        here = f"http://127.0.0.1:{self.server.server_port}"
        package = json.loads(packages.LIST.read_text(encoding="utf-8"))
        package["urls"] = [(place, f"{here}/{address}") for place, address in package["urls"]]
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(package).encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def git_host():
    """The address of a server that has the checkout."""
    with ThreadingHTTPServer(("127.0.0.1", 0), lambda *of: GitHost(*of, directory=str(CHECKOUT))) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


INSTALL = """
import mip, sys
mip.install({address!r}, target={target!r})
sys.path[:] = [{target!r}, ".frozen"]
for module in {modules!r}:
    __import__(module)
print("all there")
"""


def test_mip_installs_an_importable_package(micropython, git_host, tmp_path):  # noqa: F811
    files = [place for place, _ in listed()]
    modules = [file.removesuffix(".py").removesuffix("/__init__").replace("/", ".") for file in files]
    program = tmp_path / "install.py"
    program.write_text(INSTALL.format(address=git_host, target=str(tmp_path / "lib"), modules=modules))

    ran = subprocess.run(
        [*micropython.argv, str(program)], cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False
    )

    assert ran.stdout.endswith("all there\n"), ran.stdout[-2000:] + ran.stderr
    assert sorted(file.relative_to(tmp_path / "lib").as_posix() for file in (tmp_path / "lib").rglob("*.py")) == files
