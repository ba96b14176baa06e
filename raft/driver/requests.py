"""Requests to a node, as messages for its actor's mailbox."""


class Propose:
    """Ask the node to replicate a command.

    Args:
        data: the command.
        reply: called once, as reply(error, result). The error is None once the command is applied, and the result is
            what the state machine returned; otherwise the error is a `ProposalRefused` or an `OutcomeUnknown`.
    """

    __slots__ = ("data", "reply")

    def __init__(self, data: bytes, reply) -> None:
        self.data = data
        self.reply = reply

    @property
    def commands(self) -> "list[bytes]":
        """The command as a sequence, to match `ProposeAll`."""
        return [self.data]

    def settle(self, error, answers, start: int, stop: int) -> None:
        """Reply as `ProposeAll` does."""
        self.reply(error, None if answers is None else answers[0])


class ProposeAll:
    """Ask the node to replicate several commands. Those that it accepts become consecutive entries, in this order.

    Args:
        commands: a list or a tuple of them.
        reply: called as reply(error, results, start, stop), once for each command: `commands[start:stop]` have these
            results, or all have this error; see `Propose`. Without `start` and `stop` it concerns all commands.
    """

    __slots__ = ("commands", "reply")

    def __init__(self, commands, reply) -> None:
        self.commands = commands
        self.reply = reply

    @property
    def settle(self):
        """The same as `reply`."""
        return self.reply


LINEARIZABLE = "linearizable"
LEASE = "lease"
STALE = "stale"


class Read:
    """Ask the state machine a query that changes nothing.

    Args:
        query: passed to `StateMachine.read`.
        consistency: `LINEARIZABLE` sees every write acknowledged before, confirmed by a quorum; `LEASE` sees the same,
            by the leader's lease if it has one; `STALE` sees whatever this node has.
        reply: called once, as reply(error, result). The error is None, a `ReadFailed`, or an exception that the state
            machine raised for this query. The result of a stale read is (result, staleness in milliseconds or None),
            see `Node.staleness_ms`.
    """

    __slots__ = ("consistency", "query", "reply")

    def __init__(self, query, consistency: str, reply) -> None:
        self.query = query
        self.consistency = consistency
        self.reply = reply


class ReadAll:
    """Ask the state machine several queries that change nothing, confirmed together.

    Args:
        queries: a list of them.
        consistency: `LINEARIZABLE` or `LEASE`, see `Read`.
        reply: called as that of `ProposeAll`, in the order of the queries.
        encode: converts each result to its reply, within the batch's time budget for reads; None for the result itself.
            An exception from it becomes the error of that query.

    Attributes:
        served: how many of them have an answer.
    """

    __slots__ = ("consistency", "encode", "queries", "reply", "served")

    def __init__(self, queries, consistency: str, reply, encode=None) -> None:
        self.encode = encode
        self.queries = queries
        self.consistency = consistency
        self.reply = reply
        self.served = 0


class Backup:
    """Ask for a linearizable copy of the state machine: one that has every write acknowledged before.

    Args:
        reply: called once, as reply(error, result). The error is None, a `ReadFailed`, or an exception that the state
            machine raised. The result is a `Snapshot`, which describes the copy, and its content as an iterable of
            bytes, which later commands do not change.
    """

    __slots__ = ("reply",)
    consistency = LINEARIZABLE

    def __init__(self, reply) -> None:
        self.reply = reply


class TransferLeadership:
    """Ask the leader to transfer leadership.

    Args:
        target: the next leader; None lets the current leader choose.
        reply: called once, as reply(error, leader). The error is None, `NotLeader`, `TransferRefused` or
            `TransferFailed`.
    """

    __slots__ = ("reply", "target")

    def __init__(self, target: "str | None", reply) -> None:
        self.target = target
        self.reply = reply


class ChangeMembership:
    """Ask the leader to change the membership.

    Args:
        changes: a list of `Change`.
        reply: called once, as reply(error, index). The error is None once the entry of that index has completed the
            change; otherwise it is `NotLeader`, a `ChangeRefused` or an `OutcomeUnknown`.
    """

    __slots__ = ("changes", "reply")

    def __init__(self, changes, reply) -> None:
        self.changes = changes
        self.reply = reply
