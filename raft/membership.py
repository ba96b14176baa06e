"""The members of a cluster: its configuration (paper section 6, thesis section 4)."""

from . import const, errors
from .errors import InvalidConfig, MalformedConfiguration
from .features import BASE_LEVEL, FEATURE_LEVEL, HIGHEST_LEVEL, is_level

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .entries import Entry

MAX_MEMBERS = 64
MAX_ID_LENGTH = 64
MAX_ADDRESS_LENGTH = 255
_MAX_PRIORITY = const(1000)
MAX_INCARNATION = (1 << 64) - 1
_LEVEL = const("level ")  # precedes the feature level in an encoded configuration; the base level is left out
_ROOT = const("root ")  # these follow the level, unless they are 0
_STOP = const("stop ")


class Configuration:
    """The members of a cluster and their roles. Immutable; every quorum is computed from a configuration.

    Args:
        voters: ids of the voting members, at least one. An id is a string of 1 to 64 characters.
        outgoing: in a joint configuration, the voters of the old configuration; otherwise empty.
        learners: members that receive the log but do not vote. An outgoing voter listed here becomes a learner when the
            cluster leaves the joint configuration.
        witnesses: the members that store no payloads and have no state machine (contract M8).
        addresses: a dict from id to address, a string of up to 255 characters that is opaque to the core.
        incarnations: a dict from id to the one incarnation allowed to use it, 1 to 2**64 - 1 (contract M6); a member
            that is missing here is not bound yet, see `has`.
        priorities: a dict from id to priority, 0 (the default) to 1000; leadership moves to members of higher priority
            (contract E12).
        cluster: the id of the cluster, 1 to 2**64 - 1; 0 if it has none yet.
        feature_level: the feature level in force (contract M10), 1 to 10,000.
        root: if the cluster continues another from a bucket, the id of the first in that line; else 0 (contract M28).
        stop_index: the index of the entry that has stopped the cluster; 0 while it may serve (contract M27).

    Raises:
        InvalidConfig: an id is malformed or listed twice, there is no voter, witnesses alone form a majority, an
            attribute names an id that is not a member, or there are more than 64 members.

    Attributes:
        members: all ids, sorted.
        voter_sets: the sets of voters that must each reach a majority: one, or two in a joint configuration.
    """

    __slots__ = (
        "addresses",
        "cluster",
        "feature_level",
        "voter_sets",
        "incarnations",
        "learners",
        "members",
        "outgoing",
        "priorities",
        "root",
        "stop_index",
        "voters",
        "witnesses",
    )

    def __init__(
        self,
        voters: "tuple[str, ...]",
        outgoing: "tuple[str, ...]" = (),
        learners: "tuple[str, ...]" = (),
        witnesses: "tuple[str, ...]" = (),
        addresses: "dict[str, str] | None" = None,
        incarnations: "dict[str, int] | None" = None,
        priorities: "dict[str, int] | None" = None,
        cluster: int = 0,
        feature_level: int = BASE_LEVEL,
        root: int = 0,
        stop_index: int = 0,
    ) -> None:
        self.voters = _checked("voters", voters)
        self.outgoing = _checked("outgoing", outgoing)
        self.learners = _checked("learners", learners)
        if not self.voters:
            raise InvalidConfig("voters", (), "at least one id")
        for learner in self.learners:
            if learner in self.voters:
                raise InvalidConfig("learners", learner, "a member that is not a voter")
        self.members = united(self.voters + self.outgoing, self.learners)
        if len(self.members) > MAX_MEMBERS:
            raise InvalidConfig("members", len(self.members), f"at most {MAX_MEMBERS}")
        self.voter_sets = (self.voters, self.outgoing) if self.outgoing else (self.voters,)
        self.witnesses = _checked("witnesses", witnesses)
        self.addresses = _of_members(
            "addresses", addresses, self.members, _is_address, "a string of up to 255 characters"
        )
        self.incarnations: "dict[str, int]" = _of_members(
            "incarnations", incarnations, self.members, _is_incarnation, "an integer from 1 to 2**64 - 1"
        )
        self.priorities = _of_members(
            "priorities", priorities, self.members, _is_priority, f"an integer from 0 to {_MAX_PRIORITY}"
        )
        for witness in self.witnesses:
            if witness not in self.members:
                raise InvalidConfig("witnesses", witness, "a member")
        for half in self.voter_sets:
            witnesses_in_it = [voter for voter in half if voter in self.witnesses]
            if 2 * len(witnesses_in_it) > len(half):
                raise InvalidConfig("witnesses", tuple(witnesses_in_it), "at most half of the voters")
        for field, number in (("cluster", cluster), ("root", root), ("stop_index", stop_index)):
            if not (number == 0 or _is_incarnation(number)):
                raise InvalidConfig(field, number, "an integer from 0 to 2**64 - 1")
        if not is_level(feature_level):
            raise InvalidConfig("feature_level", feature_level, f"an integer from {BASE_LEVEL} to {HIGHEST_LEVEL}")
        self.cluster = cluster
        self.feature_level = feature_level
        self.root = root
        self.stop_index = stop_index

    @classmethod
    def first(cls, member: str, configuration: "Configuration | None") -> "Configuration":
        """Return a member's initial configuration: `configuration`, or an empty one if the member joins later.

        Raises:
            InvalidConfig: the id is malformed, or missing in the configuration.
        """
        if configuration is None:
            if not is_id(member):
                raise InvalidConfig("id", member, f"a string of 1 to {MAX_ID_LENGTH} characters")
            return cls.unknown()
        if member not in configuration.members:
            raise InvalidConfig("id", member, "one of the members " + ", ".join(configuration.members))
        return configuration

    @classmethod
    def unknown(cls) -> "Configuration":
        """Return the empty configuration of a member that waits to be added to a cluster."""
        nobody = cls(("nobody",))  # the constructor requires a voter; the object is not shared yet
        nobody.voters = nobody.members = ()
        nobody.voter_sets = ((),)
        return nobody

    @property
    def joint(self) -> bool:
        """Whether a membership change is in progress, so that both voter sets must agree."""
        return bool(self.outgoing)

    @property
    def is_bootstrapped(self) -> bool:
        """Whether a leader has given the cluster an id, and bound members to their disks."""
        return bool(self.cluster and self.incarnations)

    def has(self, member: str, incarnation: int) -> bool:
        """Whether this id and incarnation identify a member, so that its votes and acknowledgements count (M6).

        Before bootstrap no incarnation is known, so any is accepted. Afterwards an unbound id counts towards the quorum
        size, but its votes and acknowledgements are ignored: another log may have bound it to a disk that has since
        been lost.
        """
        bound = self.incarnations.get(member, 0)
        return member in self.members and (bound == incarnation or not (bound or self.is_bootstrapped))

    def has_joined(self, member: str) -> bool:
        """Whether a member has ever been part of the cluster; before bootstrap, all count as such.

        Upgrades do not wait for a member that has not joined: it has no data, and no release to roll back to (M10).
        """
        return member in self.incarnations or not self.is_bootstrapped

    def votes(self, member: str) -> bool:
        """Whether the member votes in any voter set."""
        return member in self.voters or member in self.outgoing

    def may_lead(self, member: str) -> bool:
        """Whether the member is a voter with a state machine; a witness never campaigns (contract M8)."""
        return self.votes(member) and member not in self.witnesses

    def full_voters(self, half: "tuple[str, ...]") -> "list[str]":
        """Return the members of a voter set that are not witnesses."""
        return [voter for voter in half if voter not in self.witnesses]

    def priority(self, member: str) -> int:
        priority: int = self.priorities.get(member, 0)
        return priority

    def replaced(
        self,
        voters: "tuple[str, ...] | None" = None,
        outgoing: "tuple[str, ...] | None" = None,
        learners: "tuple[str, ...] | None" = None,
        witnesses: "tuple[str, ...] | None" = None,
        addresses: "dict[str, str] | None" = None,
        incarnations: "dict[str, int] | None" = None,
        priorities: "dict[str, int] | None" = None,
        cluster: "int | None" = None,
        feature_level: "int | None" = None,
        stop_index: "int | None" = None,
    ) -> "Configuration":
        """Return a copy with some parts replaced; attributes of former members are removed.

        With another `cluster`, the copy continues no other cluster, and is not stopped.

        Raises:
            InvalidConfig: as for the constructor.
        """
        voters = self.voters if voters is None else voters
        outgoing = self.outgoing if outgoing is None else outgoing
        learners = self.learners if learners is None else learners
        members = united(voters + outgoing, learners)
        witnesses = self.witnesses if witnesses is None else witnesses
        is_same_cluster = cluster in (None, self.cluster)
        if stop_index is None:
            stop_index = self.stop_index if is_same_cluster else 0
        return Configuration(
            voters,
            outgoing,
            learners,
            tuple([witness for witness in witnesses if witness in members]),
            _only(members, self.addresses if addresses is None else addresses),
            _only(members, self.incarnations if incarnations is None else incarnations),
            _only(members, self.priorities if priorities is None else priorities),
            self.cluster if cluster is None else cluster,
            self.feature_level if feature_level is None else feature_level,
            self.root if is_same_cluster else 0,
            stop_index,
        )

    def left(self) -> "Configuration":
        """Return the configuration that results from leaving this joint configuration (thesis section 4.3)."""
        return self.replaced(outgoing=())

    # Encoding

    def encode(self) -> bytes:
        """Encode as length-prefixed strings: the cluster id, then five strings per member.

        The feature level comes first, unless it is the base level. Every release can read it there, even if later
        levels change the format of the rest.
        """
        texts = [_LEVEL + str(self.feature_level)] if self.feature_level > BASE_LEVEL else []
        for label, number in ((_ROOT, self.root), (_STOP, self.stop_index)):
            if number:
                texts.append(label + str(number))
        texts.append(str(self.cluster))
        for member in self.members:
            parts = ""
            for letter, ids in self._parts():
                if member in ids:
                    parts += letter
            texts += [
                member,
                parts,
                str(self.incarnations.get(member, 0)),
                str(self.priority(member)),
                self.addresses.get(member, ""),
            ]
        encoded = b""
        for text in texts:
            encoded += _with_length(text)
        return encoded

    def _parts(self) -> "tuple[tuple[str, tuple[str, ...]], ...]":
        return (("v", self.voters), ("o", self.outgoing), ("l", self.learners), ("w", self.witnesses))

    @classmethod
    def decode(cls, data: bytes) -> "Configuration":
        """Decode the output of `encode`.

        Raises:
            MalformedConfiguration: the bytes are not an encoded configuration.
            ProgramTooOld: a newer release wrote the data in an unknown format.
        """
        try:
            configuration = cls._decoded(data)
            problem = None if configuration.encode() == data else "it is not in canonical form"
        except InvalidConfig as error:
            problem = str(error)
        except (ValueError, IndexError):
            # Our own message, because interpreters word these errors differently.
            problem = "it is truncated, or has a malformed number or string"
        if problem is not None:
            level = _level_in_front(data)
            if level > FEATURE_LEVEL:
                raise errors.ProgramTooOld(level, FEATURE_LEVEL)
            raise MalformedConfiguration(problem)
        return configuration

    @classmethod
    def _decoded(cls, data: bytes) -> "Configuration":
        texts = []
        at = 0
        while at < len(data):
            colon = data.index(b":", at)
            length = int(data[at:colon].decode())
            if not 0 <= length <= 4 * MAX_ADDRESS_LENGTH:
                raise ValueError("string too long")
            end = colon + 1 + length
            texts.append(data[colon + 1 : end].decode())
            at = end
            if len(texts) > 4 + 5 * MAX_MEMBERS:
                raise ValueError("there are too many members")
        numbers = [BASE_LEVEL, 0, 0]  # the level, the root and the stop
        for at, label in enumerate((_LEVEL, _ROOT, _STOP)):
            if texts[0].startswith(label):
                numbers[at] = int(texts.pop(0)[len(label) :])
        parts: "dict[str, list[str]]" = {"v": [], "o": [], "l": [], "w": []}
        incarnations = {}
        priorities = {}
        addresses = {}
        for i in range(1, len(texts), 5):
            member = texts[i]
            for letter in texts[i + 1]:
                if letter not in parts:
                    raise ValueError(f"{member} has an unknown role {letter}")
                parts[letter].append(member)
            if texts[i + 2] != "0":
                incarnations[member] = int(texts[i + 2])
            if texts[i + 3] != "0":
                priorities[member] = int(texts[i + 3])
            if texts[i + 4]:
                addresses[member] = texts[i + 4]
        ids = [tuple(parts[letter]) for letter in "volw"]
        return cls(ids[0], ids[1], ids[2], ids[3], addresses, incarnations, priorities, int(texts[0]), *numbers)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Configuration) and self._key() == other._key()

    def _key(self) -> "tuple[object, ...]":
        return (
            self.voters,
            self.outgoing,
            self.learners,
            self.witnesses,
            self.addresses,
            self.incarnations,
            self.priorities,
            self.cluster,
            self.feature_level,
            self.root,
            self.stop_index,
        )

    def __hash__(self) -> int:
        return len(self.members)

    def __repr__(self) -> str:
        shown = f"voters={self.voters!r}, outgoing={self.outgoing!r}, learners={self.learners!r}"
        if self.witnesses:
            shown += f", witnesses={self.witnesses!r}"
        for name in ("addresses", "incarnations", "priorities"):
            said = getattr(self, name)
            if said:
                shown += f", {name}={ {member: said[member] for member in sorted(said)}!r}"
        for name in ("cluster", "root", "stop_index"):
            if getattr(self, name):
                shown += f", {name}={getattr(self, name)}"
        if self.feature_level > BASE_LEVEL:
            shown += f", feature_level={self.feature_level}"
        return f"Configuration({shown})"


def united(ids: "tuple[str, ...]", others: "tuple[str, ...]") -> "tuple[str, ...]":
    """Return the sorted union of two tuples of member ids."""
    return tuple(sorted(set(ids + others)))


class Configurations:
    """The history of configurations in a log, kept so that truncation can restore the previous one (contract M3).

    Args:
        index: the log index of the initial configuration: the snapshot's last index, or 0.
        configuration: the initial configuration.

    Attributes:
        newest: the configuration in force, committed or not.
        newest_index: the log index of the newest configuration's entry.
    """

    def __init__(self, index: int, configuration: Configuration) -> None:
        self._known = [(index, configuration)]
        self.newest_index, self.newest = self._known[-1]

    @property
    def all(self) -> "list[Configuration]":
        """All retained configurations, oldest first."""
        return [known[1] for known in self._known]

    def at(self, index: int) -> Configuration:
        """Return the configuration as of an entry, which must not precede the last snapshot."""
        position = len(self._known) - 1
        while position > 0 and self._known[position][0] > index:
            position -= 1
        return self._known[position][1]

    def since(self, index: int) -> "list[Configuration]":
        """Return the configuration as of an entry, and all later ones."""
        return [self.at(index)] + [known[1] for known in self._known if known[0] > index]

    def append(self, entry: "Entry") -> None:
        """Record the configuration from a newly appended entry."""
        if entry.index > self.newest_index:
            self._known.append((entry.index, Configuration.decode(entry.data)))
            self.newest_index, self.newest = self._known[-1]

    def truncate(self, first: int) -> None:
        """Remove the configurations of entries from `first` on."""
        while len(self._known) > 1 and self._known[-1][0] >= first:
            self._known.pop()
        self.newest_index, self.newest = self._known[-1]

    def forget_before(self, index: int) -> None:
        """Discard the configurations that were already superseded at `index`."""
        while len(self._known) > 1 and self._known[1][0] <= index:
            self._known.pop(0)


def _level_in_front(data: bytes) -> int:
    """Return the feature level that prefixes `data`, ignoring the rest; the base level if there is none."""
    try:
        colon = data.index(b":")
        text = data[colon + 1 : colon + 1 + int(data[:colon].decode())].decode()
        level = int(text[len(_LEVEL) :])
    except ValueError:
        return BASE_LEVEL
    return level if is_level(level) and data.startswith(_with_length(_LEVEL + str(level))) else BASE_LEVEL


def _with_length(text: str) -> bytes:
    data = text.encode()
    return str(len(data)).encode() + b":" + data


def _only(members: "tuple[str, ...]", said):
    return {member: said[member] for member in sorted(said) if member in members}


def _of_members(field: str, said, members: "tuple[str, ...]", is_valid, bound: str):
    if said is None:
        return {}
    if not isinstance(said, dict):
        raise InvalidConfig(field, said, "a dict with ids as keys")
    for member in said:
        if member not in members:
            raise InvalidConfig(field, member, "an id of a member")
        if not is_valid(said[member]):
            raise InvalidConfig(field, said[member], bound)
    return dict(said)


def _is_address(value: object) -> bool:
    return isinstance(value, str) and len(value) <= MAX_ADDRESS_LENGTH and _is_text(value)


def is_id(value: object) -> bool:
    """Whether a value is a valid member id."""
    return isinstance(value, str) and 1 <= len(value) <= MAX_ID_LENGTH and _is_text(value)


def _is_text(value: str) -> bool:
    try:
        value.encode()
    except UnicodeError:
        return False
    return True


def _is_incarnation(value: object) -> bool:
    return type(value) is int and 1 <= value <= MAX_INCARNATION


def _is_priority(value: object) -> bool:
    return type(value) is int and 0 <= value <= _MAX_PRIORITY


def _checked(field: str, ids: object) -> "tuple[str, ...]":
    if not isinstance(ids, (tuple, list)):
        raise InvalidConfig(field, ids, "a tuple of ids")
    for member in ids:
        if not is_id(member):
            raise InvalidConfig(field, member, f"a string of 1 to {MAX_ID_LENGTH} characters")
    ordered = tuple(sorted(ids))
    for i in range(1, len(ordered)):
        if ordered[i] == ordered[i - 1]:
            raise InvalidConfig(field, ordered[i], "listed only once")
    return ordered
