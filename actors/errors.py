"""Cluster and client errors. Each message says what happened and what to do."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.raft.errors import FatalError, NoEffect, OutcomeUnknown, ProposalRefused, QuorateError, UsageError


class NodeStopped(ProposalRefused):
    """The node is down; the request had no effect.

    Attributes:
        node: the node's id.
        state: "down", followed by the cause if there is one.
        advice: the remedy to suggest if all nodes are down.
    """

    advice = "restart a majority of them"

    def __init__(self, node: str, cause: str | None = None) -> None:
        if cause is not None:
            self.advice = "fix the cause, then restart a majority of them"
        self.state = "down" if cause is None else f"down: {cause}"
        super().__init__(f"node {node} is {self.state}; restart it, or ask another node")
        self.node = node


class Unavailable(ProposalRefused):
    """No node accepted the request in time. It had no effect, and is safe to retry.

    Attributes:
        timeout_s: the timeout, in seconds.
        attempts: the last answer of each member that was asked, by id.
    """

    def __init__(
        self,
        what: str,
        timeout_s: float,
        attempts: dict[str, str],
        advice: str = "is a majority of the members up and connected, with working disks? Check their logs",
    ) -> None:
        tried = "; ".join(f"{member}: {attempts[member]}" for member in sorted(attempts)) or "no member was tried"
        super().__init__(f"{what} within {round(timeout_s, 3):g} s ({tried}); {advice}")
        self.timeout_s = timeout_s
        self.attempts = attempts


class SessionExpired(OutcomeUnknown):
    """The client's session has expired, so the cluster no longer knows whether it applied the command.

    The client does not retry the command, because under a new session it could take effect a second time.

    Attributes:
        session: the id of the session.
    """

    def __init__(self, session: int) -> None:
        super().__init__(f"session {session} has expired, and the cluster no longer has the results of its commands")
        self.session = session


class TookEffect(QuorateError):
    """The command was applied, but there is no result to return. A retry would apply the command twice."""


class NotAppliedHere(TookEffect):
    """The cluster has committed the command, but the embedded member that sent it has not applied it yet."""

    def __init__(self, member: str, when: str) -> None:
        super().__init__(
            f"the command was committed, but member {member} did not apply it {when}, so local reads may not show it "
            "yet; do not retry it, and check the member's disk and its connection to the leader"
        )


class ResultNotKept(TookEffect):
    """The command was applied, but its result is unavailable: the cluster could not cache it for retries."""

    def __init__(
        self,
        problem: str,
        advice: str = "change what the state machine returns, give it encode_result and decode_result, or propose "
        "without a session",
    ) -> None:
        super().__init__(f"the command was applied, but its result cannot be returned: {problem}; {advice}")


class UnknownNode(UsageError):
    """The cluster has no such node.

    Attributes:
        node: the id or position that was given.
    """

    def __init__(self, node: object, known: tuple[str, ...]) -> None:
        super().__init__(
            f"there is no node {node!r}; the nodes are {', '.join(known)}, or their positions 0 to {len(known) - 1}"
        )
        self.node = node


class AlreadyRunning(UsageError):
    """The node is already running; this call requires a node that is down.

    Attributes:
        node: the node's id.
    """

    def __init__(self, node: str) -> None:
        super().__init__(f"node {node} is running; kill or stop it first")
        self.node = node


class NotRunning(UsageError):
    """The node is already down, so it cannot be killed or stopped.

    Attributes:
        node: the node's id.
    """

    def __init__(self, node: str) -> None:
        super().__init__(f"node {node} is down; restart it first")
        self.node = node


class ClusterClosed(UsageError):
    """The cluster is closed and cannot be used again."""

    def __init__(self) -> None:
        super().__init__("the cluster is closed; create a new one")


class WrongThread(UsageError):
    """A cluster or client was used outside the thread or process that created it; nothing was done.

    Attributes:
        thread: the name of the calling thread; None in a forked process.
    """

    def __init__(self, thread: str | None, what: str = "cluster") -> None:
        super().__init__(
            f"a {what} can only be used in the process that created it; create a new {what} after the fork"
            if thread is None
            else f"a {what} can only be used in the thread that created it, not in {thread}; use gevent.spawn there "
            f"for concurrency, or create a new {what} in this thread"
        )
        self.thread = thread


class InvalidGroups(UsageError):
    """The groups passed to `partition` are invalid; nothing was changed."""

    def __init__(self, problem: str) -> None:
        super().__init__(f"{problem}, as in partition(['n1'], ['n2', 'n3'])")


class NoMoreNodes(NoEffect):
    """The cluster already has the maximum number of nodes; none was added.

    Attributes:
        limit: the maximum.
    """

    def __init__(self, limit: int) -> None:
        super().__init__(f"a local cluster has at most {limit} nodes; remove one first")
        self.limit = limit


class NotReadable(UsageError):
    """The state machine has no `read(query)` method.

    Attributes:
        machine: the machine's class name.
    """

    def __init__(self, machine: str) -> None:
        super().__init__(f"{machine} has no method read(query); add one, or propose a command that returns the answer")
        self.machine = machine


class TakesNoSnapshots(UsageError):
    """The state machine does not implement `snapshot` and `restore`.

    Attributes:
        machine: the machine's class name.
    """

    def __init__(self, machine: str) -> None:
        super().__init__(f"{machine} has no methods snapshot() and restore(chunks); a backup needs both")
        self.machine = machine


class NotWatchable(UsageError):
    """The state machine has no `watcher(query)` method.

    Attributes:
        machine: the machine's class name.
    """

    def __init__(self, machine: str) -> None:
        super().__init__(
            f"{machine} has no method watcher(query), so clients cannot wait for its changes; add the method"
        )
        self.machine = machine


class CommandRefused(ProposalRefused):
    """The key-value store rejected a command or query; nothing was changed."""

    def __init__(self, problem: str) -> None:
        super().__init__(f"the store rejected the request: {problem}; nothing was changed")


class StoreFull(CommandRefused):
    """The write would grow the store beyond its quota; nothing was changed. Reads and deletes still work."""

    def __init__(self, problem: str) -> None:
        ProposalRefused.__init__(self, f"{problem}; nothing was changed")


class NotANumber(NoEffect):
    """The key does not hold an integer that can be incremented; nothing was changed.

    Attributes:
        key: the counter's key.
        value: the value that it holds.
    """

    def __init__(self, key: bytes, value: bytes) -> None:
        super().__init__(f"{key!r} holds {value[:40]!r}, which is not a whole number; delete it, or use another key")
        self.key = key
        self.value = value


class LeaseExpired(ProposalRefused):
    """The lease does not exist: it has expired or was revoked. Nothing was changed.

    Attributes:
        lease: the id of the lease.
    """

    def __init__(self, lease: int) -> None:
        super().__init__(f"there is no lease {lease}: it has expired, or was revoked; grant another one")
        self.lease = lease


class TooManyLeases(ProposalRefused):
    """The store already has the maximum number of leases; none was granted.

    Attributes:
        limit: the maximum.
    """

    def __init__(self, limit: int) -> None:
        super().__init__(f"the limit of {limit} leases is reached; revoke some, or wait until they expire")
        self.limit = limit


class Compacted(NoEffect):
    """The requested changes are gone: they were compacted, or the store was restored without them.

    Read the current state, then watch from the next revision.

    Attributes:
        revision: the first requested revision.
        first: the first revision that the store can still report.
    """

    def __init__(self, revision: int, first: int) -> None:
        problem = (
            f"the store no longer keeps changes from revision {revision}; the oldest available is {first}"
            if first > revision
            else f"the store has not reached revision {revision}, it continues at {first}: the cluster was restored "
            "from a backup, or this is a different cluster"
        )
        super().__init__(f"{problem}; read the current state, then watch from the next revision")
        self.revision = revision
        self.first = first


_FIX_FORWARD = (
    "If that release cannot run, fix forward: give every member a corrected release whose commands still do what they "
    "did in it. Or set accept-changes to results, which may lose acknowledged writes"
)
SAVE_FIRST = (
    "wait until it is ready, and let it take a snapshot before you deploy this one. It takes one when you stop it with "
    "close(); SIGTERM does that only in a daemon, or if your program handles it. From Quorate 0.4 on, you can instead "
    'send it no commands for some seconds, until it logs "snapshot taken" at level INFO'
)
"""What to do with the previous release, so that the next one has nothing to replay."""


class SchemaDiffers(FatalError):
    """A typed machine's class does not fit the schema in force, so the member does not start (contract T4)."""

    def __init__(self, machine: str, problems: Sequence[str]) -> None:
        super().__init__(
            f"{machine} does not fit the data that the cluster holds: {'. Also, '.join(problems[:20])}. Nothing was "
            "lost, and the release in force still starts; see docs/runbook.md#refused-release"
        )


class ReplayDiffers(FatalError):
    """Entries in the log have another effect than before the restart, so the member does not start (contract T5)."""

    def __init__(
        self,
        machine: str,
        index: int,
        what: str,
        *,
        has_code_changed: bool = True,
        wanted: str = "",
        unsaveable: str = "",
    ) -> None:
        change = f"replaying entry {index} changes {what}"
        if not has_code_changed:
            cause = (
                f"{change}, so something that {machine} uses has changed, such as a file, a cached setting or a time "
                "zone, or it depends on the real time or on chance; start this release in its earlier environment"
            )
        elif wanted:
            cause = (
                f"the code of {machine} has changed, in a file, a package, a constant or its label, and {change}; "
                f"start the release that wrote it, {wanted}"
            )
        else:
            cause = f"{machine} or something that it uses has changed, and {change}; start the release that wrote it"
        if unsaveable and has_code_changed:
            super().__init__(f"{cause}. It has left no snapshot, because {unsaveable}")
        else:
            super().__init__(f"{cause}, {SAVE_FIRST}. {_FIX_FORWARD}")
