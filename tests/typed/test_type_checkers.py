"""mypy and pyright check typed clients and members without a plugin."""

import re
import subprocess
import sys

import pytest

from tests.support import installed

PROGRAM = """
from typing import Any, assert_type

from quorate import AsyncMember, KeyValue, Lock, Machine, Member, command, query


class Jobs(Machine):
    @command
    def submit(self, id: str, priority: int = 0) -> int:
        return priority

    @query
    def worker(self, id: str) -> str | None:
        return None


def blocking() -> None:
    with Jobs.client("db:7201") as jobs:
        assert_type(jobs.submit("a"), int)
        assert_type(jobs.submit("a", timeout=3), int)
        assert_type(jobs.options(timeout=3).submit("a", priority=1), int)
        assert_type(jobs.options(consistency="stale").worker("a"), str | None)
        assert_type(jobs.worker("a", consistency="lease"), str | None)
        assert_type(jobs.worker.wait("a", timeout=3), str | None)
        jobs.options(timeout=3).submit(1)  # wrong
        jobs.options(timeout=3).submit()  # wrong
        jobs.options(timeout=3).sumbit("a")  # wrong
        jobs.options(consistency="eventual")  # wrong
        jobs.worker.wait(1)  # wrong


async def awaited() -> None:
    async with Jobs.async_client("db:7201") as jobs:
        await jobs.submit("a", timeout=3)
        assert_type(await jobs.call(Jobs.submit, "a", priority=1), int)
        assert_type(await jobs.options(timeout=3).call(Jobs.worker, "a"), str | None)
        await jobs.call(Jobs.submit, 1)  # wrong
        await jobs.call(Jobs.submit, "a", priority="high")  # wrong
        await jobs.call(Jobs.worker)  # wrong


def embedded() -> None:
    with Member(Jobs, name="n1") as member:
        assert_type(member, Member[Jobs])
        assert_type(member.calls.submit("a", timeout=3), int)
        assert_type(member.calls.options(timeout=3).worker("a"), str | None)
        assert_type(member.local.worker("a"), str | None)
        member.calls.sumbit("a")  # wrong
        member.calls.submit(1)  # wrong
        member.local.wroker("a")  # wrong
        member.local.worker(1)  # wrong
        Lock(member, "jobs")
        unspecified(member, AsyncMember(Jobs))


async def embedded_in_asyncio() -> None:
    async with AsyncMember(Jobs, name="n1") as member:
        await member.calls.submit("a")
        assert_type(await member.calls.call(Jobs.submit, "a"), int)
        assert_type(member.local.worker("a"), str | None)
        await member.calls.call(Jobs.submit, 1)  # wrong
        member.local.wroker("a")  # wrong
        member.local.worker(1)  # wrong


class LowLevel:
    def apply(self, command: bytes) -> bytes:
        return command


def unspecified(member: Member, other: AsyncMember) -> None:
    assert_type(member.calls, Any)
    assert_type(other.local, Any)
    Member().local.get("key")
    Member(KeyValue).local.get("key")
    Member(LowLevel).local.read(b"")
    Member(lambda: LowLevel()).local.read(b"")
    AsyncMember(name="n1").local.get("key")
    AsyncMember(LowLevel).local.read(b"")
"""


@pytest.mark.long
@pytest.mark.parametrize("checker", ["mypy", "pyright"])
def test_type_checkers_accept_valid_calls_and_reject_invalid_ones(checker, tmp_path, monkeypatch):
    (tmp_path / "program.py").write_text(PROGRAM, encoding="utf-8")
    packages = installed.build(tmp_path / "packages")
    for name in ("MYPYPATH", "PYTHONPATH"):
        monkeypatch.setenv(name, str(packages))
    monkeypatch.setenv("PYRIGHT_PYTHON_IGNORE_WARNINGS", "1")  # or it looks for a newer release
    options = {"mypy": ["--strict", "--follow-imports=silent"], "pyright": ["--pythonpath", sys.executable]}[checker]

    done = subprocess.run(
        [sys.executable, "-m", checker, *options, "program.py"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=600,
    )

    rejected = {int(line) for line in re.findall(r"program.py:(\d+)[:\d -]*error", done.stdout)}
    wrong = {number for number, line in enumerate(PROGRAM.splitlines(), 1) if line.endswith("# wrong")}
    assert rejected == wrong, done.stdout + done.stderr
