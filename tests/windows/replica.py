"""A program with an embedded member, whose settings are in the environment. It answers each line of its input."""

import sys

from quorate import Machine, Member, command, query

TIMEOUT_S = 100


class Notes(Machine):
    notes: list[str]

    @command
    def add(self, note: str) -> int:
        self.notes.append(note)
        return len(self.notes)

    @query
    def all(self) -> list[str]:
        return self.notes


def answer(member, line):
    match line.split():
        case ["add", note]:
            return member.calls.add(note, timeout=TIMEOUT_S)
        case ["all"]:
            return " ".join(member.calls.all(timeout=TIMEOUT_S))
        case ["leads?"]:
            return member.is_leader


if __name__ == "__main__":
    with Member(Notes, wait_ready=False) as member:
        member.wait_until_ready(TIMEOUT_S)
        for line in sys.stdin:
            print(answer(member, line), flush=True)
