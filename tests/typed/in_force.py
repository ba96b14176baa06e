"""A replica that applies the steps of a switch which a test makes up."""

from types import SimpleNamespace

from quorate.typed.releases.entries import Mark, Seal, encode
from quorate.typed.releases.in_force import Digest
from tests.typed.lockstep import started
from tests.typed.rollouts import SHOP

OTHER = b"other"
MARK_INDEX = 10


class Replica:
    """A machine that has a schema, and no release in force yet."""

    def __init__(self, source=SHOP):
        self.machine, _ = started(source)
        self.typed = self.machine.__quorate__
        self.release = self.typed.release
        self.typed.change_schema(self.typed.schema.decide([], is_complete=True, may_wait=False)[0])

    def apply(self, entry, index=20):
        self.release.apply(self.typed, encode(entry)[1:], index)
        return self.release.trust

    def switch(self, code=None, index=4, **fields):
        """Put some code in force; by default its own."""
        own = self.release.own_switch(self.typed)
        return self.apply(own._replace(code=code or own.code, **fields), index)

    def mark(self, is_wanted=True):
        self.release.digest_policy = SimpleNamespace(wants_digest=lambda index: is_wanted)
        self.apply(Mark(), MARK_INDEX)

    def seal(self, **fields):
        """Return a seal of the present state."""
        digest = Digest(self.typed, MARK_INDEX)
        return Seal(MARK_INDEX, digest.finish(), digest.results)._replace(**fields)
