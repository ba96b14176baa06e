"""A machine that one unchecked argument would stop."""

from dataclasses import dataclass

from quorate import Machine, command, query


@dataclass
class Share:
    parts: int

    def __post_init__(self):
        if self.parts < 1:
            raise ValueError("parts must be positive")


class Divider(Machine, stop_on_error=True):
    @command
    def divide(self, share: Share) -> float:
        return 1 / share.parts

    @query
    def parts(self, share: Share) -> int:
        return share.parts
