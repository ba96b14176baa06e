"""No edit loses a pending alarm: the class is refused, whether it reads a snapshot or replays the log."""

import pytest

from quorate import QuorateError
from tests.member.releases import Host

TIMER = """
from uuid import UUID
from quorate import Machine, command

class Bank(Machine):
    @command
    def start(self) -> bool:
        was_pending = self.cancel_alarm(self.ring, UUID(int=1))
        self.alarm(3_600_000, self.ring, UUID(int=1))
        return was_pending

    def ring(self, id: UUID) -> None: ...
"""
EDITS = {
    "renamed": TIMER.replace("ring", "chime"),
    "new argument": TIMER.replace("id: UUID", "id: UUID, loud: bool").replace("int=1)", "int=1), True"),
    "other type": TIMER.replace("id: UUID", "id: list[int]").replace("UUID(int=1)", "[1]"),
}


@pytest.mark.contract("T4")
@pytest.mark.parametrize("crashes", [False, True], ids=["closed", "crashed"])
@pytest.mark.parametrize("edit", EDITS)
def test_pending_alarm_survives_an_edit_of_its_method(tmp_path, edit, crashes, no_idle_snapshots):
    host = Host(tmp_path)
    host.run(TIMER, lambda calls: calls.start(), crashes)

    with pytest.raises(QuorateError, match="the effect of start" if crashes else r"\bring\b"):
        host.run(EDITS[edit])

    assert host.run(TIMER, lambda calls: calls.start())
