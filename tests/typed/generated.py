"""Random machine classes, whose commands build, share and mutate random values. Every Python generates the same."""

import hashlib
from collections import Counter, defaultdict, deque
from collections.abc import Mapping, Sequence
from dataclasses import make_dataclass
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from functools import partial
from typing import Any, List, NamedTuple, Optional, TypedDict, Union  # noqa: UP035
from zoneinfo import ZoneInfo

from quorate import Machine, command
from quorate.raft.prng import Prng

ZONES = (None, timezone(timedelta(hours=1), "CET"), ZoneInfo("Europe/Berlin"), ZoneInfo("America/Sao_Paulo"))


class Dice:
    def __init__(self, seed):
        self._prng = Prng(seed)

    def below(self, count):
        return self._prng.below(count)

    def pick(self, items):
        return items[self.below(len(items))]


class Type:
    """An annotation, with functions that make a value, list the values inside one, and change one in place."""

    def __init__(self, annotation, make, inside=lambda value: (), change=None):
        self.annotation, self.make, self.inside, self.change = annotation, make, inside, change


def moment(dice, _):
    return datetime(2026, 10, 25, 2, 30, fold=dice.below(2), tzinfo=dice.pick(ZONES)) + timedelta(dice.below(2))


INT = Type(int, lambda dice, _: dice.pick((0, True, -5, 1 << 70)))
TEXT = Type(str, lambda dice, _: dice.pick(("", "a", "\ud800")))
JSON = Type(Any, lambda dice, new: [new(JSON)] if dice.below(2) else {"key": 1.0})
JSON.inside = lambda value: [(JSON, item) for item in value] if isinstance(value, list) else ()
JSON.change = lambda value, dice, new: value.append({}) if isinstance(value, list) else value.update(key=dice.below(9))
SCALARS = (
    INT,
    TEXT,
    JSON,
    Type(float, lambda dice, _: dice.pick((0, -0.0, 1.5))),
    Type(Decimal, lambda dice, _: Decimal(dice.pick(("1.0", "1.00")))),
    Type(datetime, moment),
    Type(set[int], lambda dice, _: {8, 0}, change=lambda value, dice, new: value.add(dice.below(99))),
    Type(Counter[str], lambda dice, _: Counter("aab"), change=lambda value, dice, new: value.update("bc")),
)


def sequence(annotation, cls, item):
    change = None if cls is tuple else lambda value, dice, new: value.append(new(item))
    return Type(
        annotation,
        lambda dice, new: cls(new(item) for _ in range(dice.below(3))),
        lambda value: [(item, each) for each in value],
        change,
    )


def mapping(annotation, make, item):
    return Type(
        annotation,
        lambda dice, new: make({key: new(item) for key in dice.pick(("", "a", "ba"))}),
        lambda value: [(item, each) for each in value.values()],
        lambda value, dice, new: value.update({dice.pick("abc"): new(item)}),
    )


def record(name, style, one, other):
    pairs = [("z", one.annotation), ("a", other.annotation)]
    get = (lambda value, key: value[key]) if style == "dict" else getattr
    if style == "dict":
        cls, change = TypedDict(name, dict(pairs)), lambda value, dice, new: value.update(z=new(one))
    elif style == "tuple":
        cls, change = NamedTuple(name, pairs), None
    else:
        cls = make_dataclass(name, pairs, frozen=style == "frozen", slots=style == "slots")
        change = None if style == "frozen" else lambda value, dice, new: setattr(value, "z", new(one))
    return Type(
        cls,
        lambda dice, new: cls(z=new(one), a=new(other)),
        lambda value: [(one, get(value, "z")), (other, get(value, "a"))],
        change,
    )


def graph(name, item):
    cls = make_dataclass(name, [("item", item.annotation), ("edges", f"list[{name}]")], eq=False)
    node = Type(cls, lambda dice, new: cls(new(item), []), lambda value: [(item, value.item), (edges, value.edges)])
    node.change = lambda value, dice, new: value.edges.append(new(node))
    edges = sequence(None, list, node)
    return node


def draw(dice, known, name):
    """Return a new type that contains some of the known ones."""
    item = dice.pick(known)
    inner = item.annotation
    return dice.pick(
        (
            lambda: sequence(list[inner], list, item),
            lambda: sequence(deque[inner], deque, item),
            lambda: sequence(tuple[inner, ...], tuple, item),
            lambda: sequence(Sequence[inner], dice.pick((list, tuple)), item),
            lambda: sequence(Union[int, List[Optional[inner]]], list, item),  # noqa: UP006, UP007, UP045
            lambda: mapping(dict[str, inner], dict, item),
            lambda: mapping(Mapping[str, inner], dict, item),
            lambda: mapping(defaultdict[str, list[inner]], partial(defaultdict, list), sequence(None, list, item)),
            lambda: record(name, dice.pick(("plain", "slots", "frozen", "dict", "tuple")), item, dice.pick(known)),
            lambda: record(name, "plain", item, dice.pick(known)),
            lambda: graph(name, item),
        )
    )()


def machine_class(seed):
    dice, known = Dice(seed), list(SCALARS)
    for number in range(8):
        known.append(draw(dice, known[-9:], f"Type{number}"))
    types = {f"field{at}": sequence(list[each.annotation], list, each) for at, each in enumerate(known[-5:])}

    def step(self, seed: int) -> int:
        """Change one mutable object in place; what is added is often an object that has an owner already."""
        dice, found = Dice(seed), objects(self, types)

        def new(kind):
            existing = [value for each, value in found if each is kind]
            is_deep = kind is JSON and len(existing) > 20
            return dice.pick(existing) if existing and not is_deep and dice.below(2) else kind.make(dice, new)

        kind, value = dice.pick([each for each in found if each[0].change])
        kind.change(value, dice, new)
        return len(found)

    annotations = {name: kind.annotation for name, kind in types.items()}
    return type(
        "Generated", (Machine,), {"__module__": __name__, "__annotations__": annotations, "step": command(step)}
    )


def objects(machine, types):
    """Return each value in the state with its type; a mutable one only once, so that the count shows what is shared."""
    found, seen = [], set()
    pending = deque((kind, getattr(machine, name)) for name, kind in types.items())
    while pending:
        kind, value = pending.popleft()
        if not (kind.change and id(value) in seen):
            seen.add(id(value))
            found.append((kind, value))
            pending.extend(kind.inside(value))
    return found


def run(seed, steps=40):
    """Return a replica that applied every command, one that was restored on the way, and the answers of each."""
    cls, dice = machine_class(seed), Dice(seed)
    replicas, answers = [cls(), cls()], ([], [])
    restore_at = dice.below(steps)
    for number in range(steps):
        request = cls._typed.calls["step"].encode((dice.below(1 << 20),), {})
        for replica, own in zip(replicas, answers, strict=True):
            own.append(replica.apply(request))
        if number == restore_at:
            late = replicas[1].snapshot()
            replicas[1].apply(request)  # which must not reach the snapshot
            replicas[1] = cls()
            replicas[1].restore(late)
    return replicas, answers


def digest(seeds):
    """Return a digest of all answers and snapshots, to compare between Pythons."""
    found = hashlib.sha256()
    for seed in seeds:
        replicas, answers = run(seed)
        for replica, own in zip(replicas, answers, strict=True):
            found.update(b"".join([*own, *replica.snapshot(), *replica.__quorate__.comparable()[1]]))
    return found.hexdigest()
