"""The answers and the snapshot of a machine whose commands are transactions, as of feature level 8.

`python -m tests.golden.test_level_8` wrote the files. They must never change once 0.5.0 is released.
"""

from pathlib import Path

import pytest

from quorate import Machine, Refused, command
from quorate.typed.answers import comparable
from tests.typed.calls import do, request, saved

pytestmark = pytest.mark.contract("M10")

FOLDER = Path(__file__).parent / "level_8"


class Hall(Machine):
    free: set[str] = {"2B", "1C", "1A", "3A"}
    seats: dict[str, str]
    paid: int

    @command
    def book(self, guest: str, cents: int) -> str:
        seat = self.seats[guest] = self.free.pop()
        self.alarm(100, self.release, guest)
        self.paid += 100 // cents if cents < 50 else cents / 2
        if cents < 10:
            raise Refused("too little")
        return seat

    def release(self, guest: str) -> None:
        self.free.add(self.seats.pop(guest))


def written():
    """Return what is written today, by file name. Replicas need not agree on the reason for a failure."""
    hall = Hall()
    calls = [("ann", 10), ("refused", 5), ("failing", 0), ("unsavable", 99), ("bob", 20)]
    commands = [request(hall, "book", *each) for each in calls]
    answers = [comparable(hall.apply(each)) for each in commands]
    return {"commands": commands, "answers": answers, "snapshot": [saved(hall)]}


def golden(name):
    return [bytes.fromhex(line) for line in (FOLDER / name).read_text(encoding="ascii").splitlines()]


@pytest.mark.parametrize("name", ["commands", "answers", "snapshot"])
def test_level_8_bytes_match_the_golden_files(name):
    assert written()[name] == golden(name)


def test_golden_snapshot_holds_only_what_succeeded_and_turns_transactions_on():
    hall = Hall()
    hall.__quorate__.use_level(7)
    hall.restore(golden("snapshot"))

    with pytest.raises(Refused):
        do(hall, "book", "refused", 5)

    assert (hall.seats, hall.paid, list(hall.free)) == ({"ann": "1A", "bob": "1C"}, 15, ["2B", "3A"])


if __name__ == "__main__":
    FOLDER.mkdir(exist_ok=True)
    for name, items in written().items():
        (FOLDER / name).write_text("".join(f"{item.hex()}\n" for item in items), encoding="ascii")
