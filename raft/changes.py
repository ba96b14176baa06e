"""Requested membership changes, and the configurations that they lead through (thesis section 4).

Adding or removing a single voter needs no joint configuration, because any majority of the old voters overlaps any
majority of the new voters (thesis section 4.1). Every other change goes through a joint configuration, in which both
sets must agree (section 4.3). A leader's removal of itself does too, so that the leader can transfer leadership in
between.
"""

from . import const, errors
from .errors import InvalidConfig
from .membership import Configuration, is_id, united

VOTER = "voter"
LEARNER = "learner"
REMOVED = "removed"

# Characters that terminals and logs interpret rather than display: control characters, line breaks and bidirectional
# marks. MicroPython has no `str.isprintable`.
_ORDERS = const(((0x00, 0x1F), (0x7F, 0x9F), (0x200E, 0x200F), (0x2028, 0x202E), (0x2066, 0x2069)))
_NOT_PLAIN = const("contains a control character; use printable characters only")


class Change:
    """The requested role for one member. A list of `Change` objects is applied atomically.

    Attributes:
        member: the member's id.
        part: `VOTER`, `LEARNER` or `REMOVED`.
        address, priority: None keeps the current value ("" and 0 for a new member).
        incarnation: the only incarnation allowed to use the id. Required for a new member; for an existing member, 0
            keeps the current value.
        witness: whether the member stores no payloads (contract M8); None keeps the current value (False for a new
            member).
    """

    __slots__ = ("address", "incarnation", "member", "part", "priority", "witness")

    def __init__(
        self,
        member: str,
        part: str,
        address: "str | None" = None,
        incarnation: int = 0,
        witness: "bool | None" = None,
        priority: "int | None" = None,
    ) -> None:
        self.member = member
        self.part = part
        self.address = address
        self.incarnation = incarnation
        self.witness = witness
        self.priority = priority

    def __repr__(self) -> str:
        return f"Change({self.member!r}, {self.part!r})"


def is_plain(text: str) -> bool:
    """Whether a string is printable, as new ids and addresses must be (contract A4).

    Stored ids and addresses may be unprintable, because earlier releases did not check them.
    """
    for letter in text:
        for first, last in _ORDERS:
            if first <= ord(letter) <= last:
                return False
    return True


def changed(configuration: Configuration, changes: "list[Change]") -> Configuration:
    """Return the final configuration after the changes; it equals the current one if they are no-ops.

    Args:
        configuration: the current configuration, which must not be joint.
        changes: at most one for each member.

    Raises:
        InvalidChange: a member is named twice, changed in an impossible way, or given the address of another member, or
            an attribute is out of bounds.
        LastVoter, WitnessMajority: the remaining voters could not keep data safe.
    """
    voters = list(configuration.voters)
    learners = list(configuration.learners)
    witnesses = list(configuration.witnesses)
    addresses = dict(configuration.addresses)
    incarnations = dict(configuration.incarnations)
    priorities = dict(configuration.priorities)
    seen: "list[str]" = []
    for change in changes:
        member = change.member
        if not is_id(member):
            raise errors.InvalidChange(repr(member), "its id must be a string of 1 to 64 characters")
        if member in seen:
            raise errors.InvalidChange(member, "it is named twice")
        seen.append(member)
        _check(configuration, change)
        for part, ids in ((VOTER, voters), (LEARNER, learners)):
            if change.part == part and member not in ids:
                ids.append(member)
            elif change.part != part and member in ids:
                ids.remove(member)
        if change.witness and member not in witnesses:
            witnesses.append(member)
        if change.address is not None:
            addresses[member] = change.address
        if change.incarnation:
            incarnations[member] = change.incarnation
        if change.priority is not None:
            priorities[member] = change.priority
    full = [voter for voter in voters if voter not in witnesses]
    if not full:
        raise errors.LastVoter
    if 2 * (len(voters) - len(full)) > len(voters):
        raise errors.WitnessMajority
    try:
        target = configuration.replaced(
            tuple(voters), (), tuple(learners), tuple(witnesses), addresses, incarnations, priorities
        )
        problem = None
    except InvalidConfig as error:
        problem = error
    if problem is not None:
        raise errors.InvalidChange(str(problem.value), f"{problem.field} must be {problem.bound}")
    _check_addresses(configuration, target)
    return target


def _check_addresses(configuration: Configuration, target: Configuration) -> None:
    """Check that each new address is printable and not another member's.

    Addresses already in the configuration are exempt, because earlier releases did not check them.
    """
    for member in sorted(target.addresses):
        address = target.addresses[member]
        if not address or address == configuration.addresses.get(member):
            continue
        if not is_plain(address):
            raise errors.InvalidChange(repr(member), f"its address {address!r} {_NOT_PLAIN}")
        for other in target.members:
            if other != member and target.addresses.get(other) == address:
                raise errors.InvalidChange(
                    member,
                    f"{address} is the address of {other}; give {member} its own, or first remove or move {other}",
                )


def _check(configuration: Configuration, change: Change) -> None:
    member = change.member
    if change.part not in (VOTER, LEARNER, REMOVED):
        raise errors.InvalidChange(member, f"its role is {change.part!r}, not {VOTER}, {LEARNER} or {REMOVED}")
    if member not in configuration.members:
        if change.part != REMOVED and not is_plain(member):
            raise errors.InvalidChange(repr(member), f"its id {_NOT_PLAIN}")
        # Otherwise the id would be bound to the first sender, which could be its previous incarnation.
        if change.part != REMOVED and configuration.incarnations and not change.incarnation:
            raise errors.InvalidChange(member, "a new member needs the incarnation of its storage")
        return
    bound = configuration.incarnations.get(member, 0)
    if change.incarnation and bound and change.incarnation != bound:
        raise errors.InvalidChange(
            member, f"its id is bound to incarnation {bound:x}; remove it first, then add it with its new one"
        )
    if change.witness is not None and change.witness != (member in configuration.witnesses):
        raise errors.InvalidChange(member, "a witness cannot become a full member, nor the reverse; remove it first")


def next_step(configuration: Configuration, target: Configuration, leader: str) -> Configuration:
    """Return the next configuration on the way to the target: the target itself, or a joint one."""
    added = [voter for voter in target.voters if voter not in configuration.voters]
    removed = [voter for voter in configuration.voters if voter not in target.voters]
    if len(added) + len(removed) <= 1 and leader not in removed:
        return target
    return target.replaced(
        outgoing=configuration.voters,
        witnesses=united(configuration.witnesses, target.witnesses),
        addresses=_both(configuration.addresses, target.addresses),
        incarnations=_both(configuration.incarnations, target.incarnations),
        priorities=_both(configuration.priorities, target.priorities),
    )


def _both(old, new):
    both = dict(old)
    both.update(new)
    return both


def with_learners(configuration: Configuration, target: Configuration, members: "list[str]") -> Configuration:
    """Return the current configuration with these new members as learners, so that they can catch up first."""
    return configuration.replaced(
        learners=united(configuration.learners, tuple(members)),
        witnesses=united(configuration.witnesses, target.witnesses),
        addresses=_both(target.addresses, configuration.addresses),
        incarnations=_both(target.incarnations, configuration.incarnations),
        priorities=_both(target.priorities, configuration.priorities),
    )
