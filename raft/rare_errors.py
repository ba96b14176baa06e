"""The errors of the core that a node seldom meets; see `errors.py`, which has them too."""

from .errors import ChangeRefused, FatalError, ProposalRefused


class InvalidCommand(ProposalRefused):
    """The command is not a bytes object."""

    def __init__(self, command: object) -> None:
        super().__init__(f"a command must be a bytes object, not {type(command).__name__}; encode it first")


class InvalidChange(ChangeRefused):
    """The requested change is impossible.

    Attributes:
        member: the id of the member to be changed.
    """

    def __init__(self, member: str, reason: str) -> None:
        super().__init__(f"cannot change {member}: {reason}")
        self.member = member


class SilentVoters(InvalidChange):
    """Too few of the new voters answer, so the change would stop the cluster (contract M17). New members stay learners.

    Attributes:
        member: the first of the voters that do not answer.
    """

    def __init__(self, silent: "list[str]", voters: "tuple[str, ...]") -> None:
        super(InvalidChange, self).__init__(  # its text is about one member
            f"the change would stop the cluster: the voters would be {', '.join(voters)}, and these do not answer or "
            f"cannot store entries: {', '.join(silent)}; repair them, or remove them first",
        )
        self.member = silent[0]


class LastVoter(ChangeRefused):
    """No voter with a state machine would be left (contract M6)."""

    def __init__(self) -> None:
        super().__init__("no voter with a state machine would be left; add another one first")


class WitnessMajority(ChangeRefused):
    """The witnesses alone would form a majority, and no member would hold what they commit (contract M8)."""

    def __init__(self) -> None:
        super().__init__("the witnesses would form a majority by themselves; add full voters first")


class NotCaughtUp(ChangeRefused):
    """A new voter did not get close enough to the end of the leader's log (contract M4). It stays a learner.

    Attributes:
        member: its id.
        match_index, last_index: the last entry that it has, and the leader's last entry.
    """

    def __init__(self, member: str, match_index: int, last_index: int) -> None:
        super().__init__(
            f"{member} does not catch up (it holds entry {match_index} of {last_index}) and stays a learner; "
            "check its disk, its network, the version of its program and how long its state machine takes to "
            "restore, then promote it again"
        )
        self.member = member
        self.match_index = match_index
        self.last_index = last_index


class MemberTooOld(ChangeRefused):
    """A new voter's program does not support the feature level in force (contract M10). It stays a learner.

    Attributes:
        member: its id.
        level: the level in force.
        supported: the highest level that its program supports.
    """

    def __init__(self, member: str, level: int, supported: int) -> None:
        super().__init__(
            f"the cluster is at feature level {level}, and the program of {member} supports levels up to {supported}; "
            f"{member} stays a learner: upgrade its program, then promote it again"
        )
        self.member = member
        self.level = level
        self.supported = supported


class WrongKind(FatalError):
    """A witness has the storage of a full member, or the other way round (contract M8).

    Attributes:
        member: its id.
        as_witness: whether the configuration has it as a witness.
    """

    def __init__(self, member: str, as_witness: bool) -> None:
        wanted, made = ("a witness", "a full member") if as_witness else ("a full member", "a witness")
        super().__init__(
            f"{member} is {wanted} in the configuration, but its storage was created for {made}; remove the member, "
            "then add it again with an empty storage"
        )
        self.member = member
        self.as_witness = as_witness


class ProgramTooOld(FatalError):
    """The cluster is at a feature level that this program does not support (contract M10). Nothing of it was stored.

    Attributes:
        level: the level of the cluster.
        supported: the highest level that this program supports, or that its `Config.feature_level` allows.
    """

    def __init__(self, level: int, supported: int) -> None:
        super().__init__(
            f"the cluster is at feature level {level}, and this program supports levels up to {supported}; start the "
            "node with a newer program, or without a Config.feature_level that holds it down"
        )
        self.level = level
        self.supported = supported


class MachineDiffers(FatalError):
    """This member's state machine is not the one that the cluster replicates, or not its version (contract M15).

    Attributes:
        name, version: those of the cluster's machine; the name is empty if it has none.
        own_name, oldest, newest: those of this member's machine, and the versions that it can follow.
    """

    def __init__(self, name: str, version: int, own_name: str, oldest: int, newest: int) -> None:
        own = f"this member runs {own_name or 'a machine without a name'}"
        versions = f"version {newest}" if oldest == newest else f"versions {oldest} to {newest}"
        if name != own_name and not (own_name and not name and version < oldest):
            way_out = "start it with the machine that the others run, which --machine names"
        elif newest < version:
            way_out = "start it with the newer program"
        else:
            way_out = f"start it with a program that still has version {version}, until it has taken a snapshot"
        super().__init__(
            f"the cluster runs version {version} of {name or 'a machine without a name'}, and {own}, {versions}; "
            f"{way_out}"
        )
        self.name = name
        self.version = version
        self.own_name = own_name
        self.oldest = oldest
        self.newest = newest


class StateDiffers(FatalError):
    """The state of this member is not the one that a majority has after the same entries (contract M16).

    Attributes:
        index: the entry as of which the states were compared.
    """

    def __init__(self, index: int) -> None:
        super().__init__(
            f"the state of this member differs from that of the others as of entry {index}: the state machine is not "
            "deterministic, or memory or disk are damaged; remove the member, then add it again with an empty directory"
        )
        self.index = index


class CommittedEntryConflict(FatalError):
    """A leader sent an entry that contradicts one already committed here.

    Raft rules this out (State Machine Safety, paper section 5.4.3), unless a power loss took an acknowledged entry
    under the `interval` policy (contract D6). Otherwise some member has damaged storage or a bug.

    Attributes:
        index: the index of both entries.
        own_term: the term of the entry committed here; if it was compacted, the latest term that it may have had.
        sent_term: the term of the entry that the leader sent.
    """

    def __init__(self, index: int, own_term: int, sent_term: int, leader: str) -> None:
        super().__init__(
            f"entry {index} of term {own_term} is committed here, but leader {leader} sent entry {index} of term "
            f"{sent_term}; the cluster has lost a committed entry. Copy this data directory, which may be the only one "
            "that has it, and restart the member; if it stops again, replace it"
        )
        self.index = index
        self.own_term = own_term
        self.sent_term = sent_term


class InvalidRestore(FatalError):
    """The contents of storage contradict each other."""
