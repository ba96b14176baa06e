"""Runs the code blocks of a page as a reader would: top to bottom, in one folder and one shell.

What a block is, its language says:

    sh          is typed into the shell; daemons and gateways that it starts in the background are waited for, and
                a command may end as a comment `# exit code N` behind it says
    python      is a program of its own; if it begins with `# NAME.py` it is saved under that name, for later blocks
    js          is a module that Node runs
    ts          begins with `// NAME.mts`, and is saved under that name
    toml        is saved as settings of a daemon, and checked; `# NAME.toml` names it as above
    ini         is a unit of systemd, whose command line must be right
    text        is what the block before it prints; `…` stands for anything, and lines may be left out

Addresses of the pages become free ports, so that pages and other tests can run at the same time.
"""

import os
import re
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from tests.support.daemons import CHECKOUT, CLEAN_ENV, free_ports
from tests.support.timeouts import ScaledDeadline

RUN = ("sh", "python", "js", "ts", "toml", "ini", "text")
FENCE = re.compile(r"^```([\w-]*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
NAMED = re.compile(r"(?:#|//) ([\w-]+\.(?:py|toml|mts))\n")
SUFFIXES = {"python": "py", "js": "mjs"}
PLACE = re.compile(r"(?:127\.0\.0\.1|0\.0\.0\.0|\[::\]|db(\d)\.example):(7[123]0|740(?!0))(\d|\$)")
WEB_PORT = re.compile(r"(?:(?<=127\.0\.0\.1:)|(?<=--port ))800(?=\d|\$)")  # of a service that embeds a member
MAY_FAIL = re.compile(r"^(.*\S) +# exit code (\d+)", re.MULTILINE)
SERVER = re.compile(r"quorate (serve|gateway)")
MARK = "@@ block "
QUICK = {"QUORATE_ELECTION_TIMEOUT_MS": "300", "QUORATE_HEARTBEAT_INTERVAL_MS": "50", "COLUMNS": "80"}
SECONDS = 240


class Block(NamedTuple):
    """One fenced block of a page, and the line where its text begins."""

    language: str
    text: str
    line: int


def blocks(markdown):
    """The fenced blocks of a page."""
    return [
        Block(found[1], found[2], markdown.count("\n", 0, found.start(2)) + 1) for found in FENCE.finditer(markdown)
    ]


def commands_under(heading, page):
    """The texts of the `console` blocks under a heading of a page in docs/."""
    section = (CHECKOUT / "docs" / page).read_text(encoding="utf-8").split(f"## {heading}\n")[1].split("\n##")[0]
    commands = [block.text for block in blocks(section) if block.language == "console"]
    assert commands
    return commands


class Ports:
    """Gives the addresses of a page free ports: 127.0.0.1:7101 to 7109, or 710$i, keep their last digit."""

    def __init__(self):
        self._known = {}

    def __call__(self, text):
        return WEB_PORT.sub(lambda found: str(self._ten(found[0])), PLACE.sub(self._replaced, text))

    def _replaced(self, found):
        host, ten, last = found.groups()
        return f"127.0.0.1:{self._ten(ten)}{host or last}"  # db2.example:7101 is 127.0.0.1:7102 here

    def _ten(self, ten):
        if ten not in self._known:
            self._known[ten] = free_ten(self._known.values())
        return self._known[ten]


def free_ten(taken):
    """The number before the last digit of nine free ports."""
    while True:
        ten = free_ports(1)[0] // 10
        if ten not in taken and all(is_free(10 * ten + last) for last in range(1, 10)):
            return ten


def is_free(port):
    """Whether nobody listens on a port."""
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True


def script(page, ports, folder):
    """The page as one script for bash; its programs and settings are saved in the folder."""
    lines = ["set -em", "trap 'code=$?; kill -9 $(jobs -p) 2>/dev/null || exit $code' EXIT"]
    for number, block in enumerate(page):
        text = ports(block.text)
        named = NAMED.match(text)
        file = folder / (named[1] if named else f"block-{number}.{SUFFIXES.get(block.language, block.language)}")
        lines.append(f"echo '{MARK}{number}'")
        if block.language == "sh":
            text = MAY_FAIL.sub(r"\1 || test $? = \2 #", text)
            lines += [text, *(["settle $(jobs -p)"] if SERVER.search(text) else [])]
        elif block.language == "python":
            file.write_text(text, encoding="utf-8")
            lines += [] if named else [f"python {file.name}"]
        elif block.language in ("js", "ts"):
            file.write_text(text, encoding="utf-8")
            lines += [] if named else [f"node {file.name}"]
        elif block.language == "toml":
            file.write_text(text, encoding="utf-8")
            lines.append(f"quorate config show --config {file.name} --name n1 --data-dir data > config-{number}.txt")
        elif block.language == "ini":
            lines += [f"{command} --help > help.txt" for command in re.findall("ExecStart=.*/bin/(.*)", text)]
    return "\n".join([*lines, f"echo '{MARK}end'"])


PROGRAMS = {
    # Without --endpoints `status` asks all members; here a variable says where the first one is.
    "quorate": 'test "$*" = status && set -- status --cluster\nexec "{python}" -P -m quorate "$@"',
    "python": 'exec "{python}" "$@"',
    # What is installed, tests/packaging looks at.
    "python3": 'test "$*" = "-m venv .venv" && mkdir -p .venv/bin && : > .venv/bin/activate',
    "make": 'exec /usr/bin/env -u MAKEFLAGS {make} -C "$PYTHONPATH" "$@" BOARDS="$PWD/build/boards"',
    "mpremote": 'exec "{python}" -m tests.docs.mpremote "$@"',
    "pip": 'case "$*" in "install ." | "install . fastapi uvicorn" | "install mpremote" | "uninstall --yes quorate") ;;'
    ' "install .[gateway]" | "install . fastapi uvicorn httpx pytest") ;; *) exit 1 ;; esac',
    "npm": 'case "$*" in "install openapi-fetch typescript") ln -s "$PYTHONPATH/.gateway/node_modules" . ;;'
    ' "install openapi-fetch openapi-typescript typescript@5") ln -s "$PYTHONPATH/.gateway/node_modules" . ;;'  # 0.4.0
    ' "install --prefix generator openapi-typescript") ln -s "$PYTHONPATH/.gateway/generator" . ;; *) exit 1 ;; esac',
    "npx": 'PATH="node_modules/.bin:$PYTHONPATH/.gateway/generator/node_modules/.bin:$PATH" exec "$@"',
    "curl": 'exec {curl} --no-progress-meter "$@"',  # as in a terminal
    "uvicorn": 'exec "{python}" -m uvicorn "$@"',
    "gunicorn": 'exec "{python}" -m gunicorn --no-control-socket "$@"',  # all servers of a user would share its path
    "uwsgi": 'exec "{python}" -c "import pyuwsgi; pyuwsgi.run()" "$@"',
    "maelstrom": 'exec "./$5" --help',  # its Java is not here; the script that it would start is
    "settle": 'exec "{python}" -m tests.docs.settle "$@"',
}


def run(page, folder, before=""):
    """Run the blocks of a page, and return what each has printed, by its number.

    Args:
        page: the blocks.
        folder: an empty one.
        before: what the shell does first, such as starting a cluster of which the page speaks.
    """
    ports = Ports()
    programs = folder / "bin"
    programs.mkdir()
    for name, text in PROGRAMS.items():
        (programs / name).write_text(
            "#!/bin/sh\n"
            + text.format(python=sys.executable, make=shutil.which("make"), curl=shutil.which("curl"))
            + "\n"
        )
        (programs / name).chmod(0o755)
    place = folder / "page"
    place.mkdir()
    defaults = {"LISTEN": "7101", "CLIENT_LISTEN": "7201", "HTTP": "7301", "ENDPOINTS": "7201"}
    environment = {
        **CLEAN_ENV,
        **QUICK,
        **{f"QUORATE_{name}": ports(f"127.0.0.1:{port}") for name, port in defaults.items()},
        "PATH": f"{programs}{os.pathsep}{CLEAN_ENV['PATH']}",
        "PYTHONPATH": str(CHECKOUT),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
    }
    first = [Block("sh", before, 0)] if before else []
    text = script([*first, *page], ports, place)
    shell = ["bash", "--norc", "-c", text]
    with open(folder / "printed", "w+b") as printed:
        process = subprocess.Popen(
            shell, cwd=place, env=environment, stdout=printed, stderr=subprocess.STDOUT, start_new_session=True
        )
        deadline = ScaledDeadline(SECONDS)
        try:
            while process.poll() is None and not deadline.expired:
                try:
                    process.wait(0.1)
                except subprocess.TimeoutExpired:
                    continue
        finally:
            end_session(process.pid)
            process.wait()
        printed.seek(0)
        said = printed.read().decode(errors="replace")
    parts = {int(part.partition("\n")[0]): part.partition("\n")[2] for part in said.split(MARK)[1:] if part[0] != "e"}
    last = max(parts)
    if not said.rstrip().endswith(f"{MARK}end"):
        at = [*first, *page][last]
        why = "took too long" if deadline.expired else f"ended with exit code {process.returncode}"
        raise AssertionError(f"the block at line {at.line} {why}:\n{at.text}\nand printed:\n{parts[last][-3000:]}")
    return {number - len(first): text for number, text in parts.items() if number >= len(first)}


def end_session(id):
    """Kill whoever is left of a shell and its children."""
    for entry in Path("/proc").iterdir():
        try:
            if entry.name.isdigit() and os.getsid(int(entry.name)) == id:
                os.kill(int(entry.name), signal.SIGKILL)
        except ProcessLookupError:
            continue


def missing(expected, printed):
    """The first line of an expected output that was not printed, in order; None when all were."""
    rest = iter([" ".join(line.split()) for line in printed.splitlines()])
    for line in filter(None, (" ".join(line.split()) for line in expected.splitlines())):
        pattern = re.compile(".*".join(re.escape(part.strip()) for part in line.split("…")))
        if not any(pattern.search(told) for told in rest):
            return line
    return None
