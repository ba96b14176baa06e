"""Rules that let a script hold or drop messages, and counters of sent messages."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from quorate.raft.messages import Message
from quorate.transport_sim.world.network import Network


class Rule:
    """Intercepts matching messages until the rule is ended.

    Args:
        kinds: the types of messages; all types if empty.
        sender, receiver: the link; None for any.
        matches: a further condition on the message, or None.
        holds: whether intercepted messages are delivered when the rule ends; otherwise they are lost.

    Attributes:
        taken: the intercepted messages, as (sender, receiver, message).
    """

    def __init__(
        self,
        kinds: tuple[type[Message], ...],
        sender: str | None,
        receiver: str | None,
        matches: Callable[[Message], bool] | None,
        holds: bool,
    ) -> None:
        self.holds = holds
        self.taken: list[tuple[str, str, Message]] = []
        self._kinds = kinds
        self._sender = sender
        self._receiver = receiver
        self._matches = matches

    def takes(self, sender: str, receiver: str, message: Message) -> bool:
        """Intercept a message if it matches; return whether it was intercepted."""
        if (
            (self._kinds and not isinstance(message, self._kinds))
            or self._sender not in (None, sender)
            or self._receiver not in (None, receiver)
            or (self._matches is not None and not self._matches(message))
        ):
            return False
        self.taken.append((sender, receiver, message))
        return True


class Traffic:
    """Applies rules to a cluster's messages. `sent` counts the messages by type name."""

    def __init__(self, network: Network) -> None:
        self.sent: Counter[str] = Counter()
        self._network = network
        self._rules: list[Rule] = []
        network.filter = self._passes

    def add(self, rule: Rule) -> Rule:
        """Add a rule; the oldest matching rule intercepts a message."""
        self._rules.append(rule)
        return rule

    def end(self, rule: Rule) -> None:
        """End a rule, and send its held messages in order."""
        self._rules.remove(rule)
        self._network.note_change((sender, receiver) for sender, receiver, _ in rule.taken)
        if rule.holds:
            for sender, receiver, message in rule.taken:
                self._network.carry((sender, receiver), message)

    def end_all(self) -> None:
        for rule in list(self._rules):
            self.end(rule)

    def _passes(self, sender: str, receiver: str, message: Message) -> bool:
        self.sent[type(message).__name__] += 1
        is_taken = any(rule.takes(sender, receiver, message) for rule in self._rules)
        if is_taken:
            self._network.note_change([(sender, receiver)])
        return not is_taken
