"""The actors of boards behave as pykka's do."""

import asyncio
import subprocess
import sys
from pathlib import Path

import pytest

from quorate.micro.actor import MAILBOX, Actor, ActorDeadError, MailboxFull
from quorate.raft.membership import MAX_MEMBERS
from tests.micropython.interpreters import micropython  # noqa: F401

CHECKOUT = Path(__file__).resolve().parents[2]


def output(interpreter, runtime):
    ran = subprocess.run(
        [*interpreter, "-m", "tests.micro.actor_program", runtime],
        cwd=CHECKOUT,
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


def test_actor_program_behaves_the_same_on_pykka_and_on_boards(micropython):  # noqa: F811
    expected = output((sys.executable,), "pykka")

    assert "bob fails: ValueError too little" in expected
    assert output((sys.executable,), "micro") == expected
    assert output(micropython.argv, "micro") == expected


class Slow(Actor):
    def __init__(self, seen):
        super().__init__()
        self.seen = seen

    def on_receive(self, message):
        self.seen.append(message)

    def on_drained(self):
        self.seen.append("turn")


def test_full_mailbox_rejects_new_messages_and_keeps_queued_ones():
    async def main():
        seen = []
        slow = Slow.start(seen)
        for number in range(MAILBOX):
            slow.tell(number)
        with pytest.raises(MailboxFull):
            slow.tell("one too many")
        await asyncio.sleep(0.01)
        assert seen == [*range(MAILBOX), "turn"]

    asyncio.run(main())


def test_full_mailbox_still_accepts_internal_messages():
    async def main():
        seen = []
        slow = Slow(seen)
        for number in range(MAILBOX):
            slow.actor_ref.tell(number)
        for number in range(MAX_MEMBERS):
            slow.report(number)
        running = asyncio.create_task(slow.run())
        await asyncio.sleep(0.01)
        running.cancel()
        assert seen == [*range(MAILBOX), *range(MAX_MEMBERS), "turn"]

    asyncio.run(main())


def test_pending_requests_are_answered_when_an_actor_fails():
    class Fragile(Actor):
        def on_receive(self, message):
            raise RuntimeError(message)

    async def main():
        fragile = Fragile.start()
        fragile.tell("breaks")
        left = fragile.ask("late", block=False)
        with pytest.raises(ActorDeadError):
            await left

    asyncio.run(main())
