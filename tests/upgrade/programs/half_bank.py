"""A machine whose results differ between feature levels 7 and 8. As a script, it calls that, and then crashes."""

import json
import os
import sys
import time
from contextlib import suppress

from quorate import CommandFailed, Machine, Member, Refused, command, query


class Bank(Machine):
    name = "Bank"
    balances: dict[str, int] = {"ann": 100}
    desks: set[int]
    served: list[int]

    @command
    def transfer(self, receiver: str) -> None:
        self.balances["ann"] -= 10
        if not receiver:
            raise Refused("no receiver")
        self.balances[receiver] += 10

    @command
    def serve(self) -> bool:
        self.desks.update((1, 8))
        self.served.append(self.desks.pop())
        return type(self.served) is list

    @query
    def report(self) -> tuple[int, list[int]]:
        return self.balances["ann"], self.served


def main(folder, level):
    with Member(Bank, dev=True, data_dir=folder) as member:
        while member.status()[0].node["feature_level"] < level:
            time.sleep(0.05)
        before = member.calls.report()
        for receiver in ("", "typo"):
            with suppress(Refused, CommandFailed):
                member.calls.transfer(receiver)
        print(json.dumps([before, member.calls.serve(), member.calls.report()]), flush=True)
        os._exit(0)  # without a snapshot, so that the next run replays the log


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
