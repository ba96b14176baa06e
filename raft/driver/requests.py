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
        """Adapt a `ProposeAll`-style reply to this request's callback."""
        self.reply(error, None if answers is None else answers[0])


class ProposeAll:
    """Ask the node to replicate several commands. Accepted commands become consecutive entries, in the given order.

    Args:
        commands: a list or tuple of commands.
        reply: called as reply(error, results, start, stop) with the results, or the shared error, of
            `commands[start:stop]`; see `Propose`. Each command is covered by exactly one call. A call without `start`
            and `stop` covers all commands.
    """

    __slots__ = ("commands", "reply")

    def __init__(self, commands, reply) -> None:
        self.commands = commands
        self.reply = reply

    @property
    def settle(self):
        """`reply`, under the name that `Propose` has for this form of it."""
        return self.reply


LINEARIZABLE = "linearizable"
LEASE = "lease"
STALE = "stale"


class Read:
    """Run a read-only query against the state machine.

    Args:
        query: passed to `StateMachine.read`.
        consistency: `LINEARIZABLE` sees every previously acknowledged write, and is confirmed by a quorum; `LEASE`
            gives the same guarantee, but relies on the leader's lease if it has one; `STALE` reads the local state as
            is.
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
    """Run several read-only queries against the state machine, sharing one leadership confirmation.

    Args:
        queries: a list of queries.
        consistency: `LINEARIZABLE` or `LEASE`, see `Read`.
        reply: called like `ProposeAll.reply`, in query order.
        encode: converts each result to its reply, within the batch's time budget; None leaves results unchanged. If it
            raises, the exception becomes that query's error.

    Attributes:
        served: how many queries have been answered.
    """

    __slots__ = ("consistency", "encode", "queries", "reply", "served")

    def __init__(self, queries, consistency: str, reply, encode=None) -> None:
        self.encode = encode
        self.queries = queries
        self.consistency = consistency
        self.reply = reply
        self.served = 0


class Backup:
    """Request a linearizable copy of the state machine, which includes every previously acknowledged write.

    Args:
        reply: called once, as reply(error, result). The error is None, a `ReadFailed`, or an exception that the state
            machine raised. The result is a `Snapshot`, which describes the copy, and its content as an iterable of
            bytes, which later commands do not change.
        announce: called with that `Snapshot` beforehand, if the state takes long to capture. Optional.
    """

    __slots__ = ("announce", "reply")
    consistency = LINEARIZABLE

    def __init__(self, reply, announce=None) -> None:
        self.reply = reply
        self.announce = announce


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
        reply: called once, as reply(error, index). On success the error is None, and the index is that of the entry
            that completed the change; otherwise the error is `NotLeader`, a `ChangeRefused` or an `OutcomeUnknown`.
    """

    __slots__ = ("changes", "reply")

    def __init__(self, changes, reply) -> None:
        self.changes = changes
        self.reply = reply
