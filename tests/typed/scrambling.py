"""Random commands that use every way to change a container or a record, and report what ordinary code sees."""

import bisect
import copy
import heapq
import json
import pickle
from collections import Counter, OrderedDict, defaultdict, deque
from dataclasses import is_dataclass
from decimal import Decimal
from functools import cache

from pydantic import BaseModel, TypeAdapter

from quorate import Machine, Refused, command, query
from tests.typed import generated
from tests.typed.generated import INT, JSON, Dice, Type, mapping, sequence


class Profile(BaseModel, validate_assignment=True):
    visits: int = 0
    notes: dict[str, int] = {}


class Note(BaseModel):
    text: str = ""
    ranks: list[int] = []


def with_default(value, dice, new):
    value[dice.pick("abcdef")].append(dice.below(9))


NUMBERS = sequence(list[int], list, INT)
KEYS = (1, 1.0, True, 2, 2.0, 3.5, 4, 5, 6)  # some are equal
HEAP = Type(list[list[int]], lambda dice, _: [[at] for at in range(dice.below(9))])
HEAP.change = lambda value, dice, new: heapq.heappush(value, [dice.below(9)])
MORE = (
    HEAP,
    mapping(OrderedDict[str, list[int]], OrderedDict, NUMBERS),
    Type(OrderedDict[float, int], lambda *_: OrderedDict.fromkeys(KEYS, 0), change=lambda v, d, _: v.update(zero(d))),
    Type(dict[float, int], lambda *_: dict.fromkeys(KEYS, 0), change=lambda v, d, _: v.update(zero(d))),
    Type(Counter[float], lambda *_: Counter(KEYS), change=lambda v, d, _: v.subtract([d.pick(KEYS)])),
    Type(defaultdict[str, list[int]], lambda *_: defaultdict(list, a=[1], b=[], c=[2]), change=with_default),
    Type(set[Decimal], lambda *_: {Decimal("1.0"), Decimal(2)}, change=lambda v, d, _: v.add(Decimal("1.00"))),
    Type(
        dict[frozenset[int], set[tuple[int, frozenset[str]]]],
        lambda *_: {frozenset([1]): set()},
        change=lambda v, d, _: v.setdefault(frozenset([d.below(3), 9]), set()).add((d.below(2), frozenset("ab"))),
    ),
    Type(Profile, lambda *_: Profile(), change=lambda v, d, _: setattr(v, "notes", v.notes | {d.pick("abc"): 1})),
    Type(
        Note,
        lambda *_: Note(),
        lambda value: [(NUMBERS, value.ranks)],
        lambda value, dice, new: setattr(value, *dice.pick((("text", "new"), ("ranks", new(NUMBERS))))),
    ),
)


def zero(dice):
    return {dice.pick(KEYS): 0}


def scramble_sequence(value, dice):
    at, other = dice.below(9) - 4, dice.below(9) - 4
    is_list = isinstance(value, list)
    dice.pick(SEQUENCE_WAYS + (LIST_WAYS if is_list else DEQUE_WAYS))(value, at, other)


def ordered(key):
    """Plain Python's sets have another order."""
    if isinstance(key, tuple):
        return tuple(map(ordered, key))
    return sorted(key) if isinstance(key, frozenset) else key


def swap(value, at, other):
    value[at], value[other] = value[other], value[at]


SEQUENCE_WAYS = (
    swap,
    lambda value, at, other: value.insert(at, value[other]),
    lambda value, at, other: value.extend(list(value)[:at]),
    lambda value, at, other: value.__iadd__([value[at]]),
    lambda value, at, other: value.__imul__(at % 3),
    lambda value, at, other: value.__delitem__(at),
    lambda value, at, other: value.pop(),
    lambda value, at, other: value.remove(value[0]),
    lambda value, at, other: value.reverse(),
    lambda value, at, other: at == other and value.clear(),
)
LIST_WAYS = (
    lambda value, at, other: value.pop(at),
    lambda value, at, other: value.sort(key=lambda item: isinstance(item, int), reverse=at > 0),
    lambda value, at, other: value.__setitem__(slice(at, other), value[:2]),
    lambda value, at, other: value.__setitem__(slice(None, None, -2), value[::2]),
    lambda value, at, other: value.__delitem__(slice(at, None, other)),
)
DEQUE_WAYS = (
    lambda value, at, other: value.popleft(),
    lambda value, at, other: value.appendleft(value[at]),
    lambda value, at, other: value.extendleft(list(value)[:at]),
    lambda value, at, other: value.rotate(at),
)
HEAP_WAYS = (
    heapq.heappop,
    heapq.heapify,
    list.copy,
    lambda value: value.sort(reverse=True),
    lambda value: heapq.heapreplace(value, [5]),
    lambda value: heapq.heappushpop(value, [7]),
    lambda value: bisect.insort(value, [3]),
    lambda value: value[-1].append(1),
)
DICT_WAYS = (
    lambda value, key, item: value.__delitem__(key),
    lambda value, key, item: value.__delitem__("absent"),
    lambda value, key, item: value.__setitem__(key, value.pop(key)),
    lambda value, key, item: value.pop(key, None) is None,
    lambda value, key, item: ordered(value.popitem()[0]),
    lambda value, key, item: value.setdefault(next(iter(value)), item) is None,
    lambda value, key, item: value.__ior__({key: item}) is value,
    lambda value, key, item: value.clear(),
    lambda value, key, item: ordered(next(reversed(value.items()))[0]),
)
ORDERED_WAYS = (
    lambda value, key, item: value.popitem(last=False)[0],
    lambda value, key, item: value.move_to_end(key),
    lambda value, key, item: value.move_to_end(key, last=False),
)
SET_WAYS = (
    lambda value: value.discard(1),
    lambda value: value.remove(max(value, key=ordered)),
    lambda value: value.__ixor__(set(sorted(value, key=ordered)[:2])) is value,
    lambda value: value.intersection_update(sorted(value, key=ordered)[1:]),
    lambda value: value.clear(),
)


def scramble(kind, value, dice, new):
    """Change a mutable value in one of the ways that keep its type right."""
    if dice.below(3) == 0:
        return kind.change(value, dice, new)
    if kind is HEAP:
        return dice.pick(HEAP_WAYS)(value)
    if isinstance(value, list | deque):
        return scramble_sequence(value, dice)
    if isinstance(value, set):
        return dice.pick(SET_WAYS)(value)
    if isinstance(value, dict) and not hasattr(kind.annotation, "__required_keys__"):
        key = dice.pick(list(value) or ["absent"])
        key = float(key) if key == 1 else key
        ways = DICT_WAYS + (ORDERED_WAYS if isinstance(value, OrderedDict) else ())
        return dice.pick(ways)(value, key, value[key]) if value else None
    if isinstance(value, Note):
        return value.model_fields_set.discard("text") if dice.below(2) else vars(value).update(text="direct")
    if is_dataclass(value) and hasattr(value, "z") and "__slots__" not in vars(type(value)):
        return vars(value).update(z=new(kind.inside(value)[0][0]))
    return None


@cache
def adapter(annotation):
    return TypeAdapter(annotation)


def seen(kind, value, dice):
    """Return what some ordinary code makes of a value."""
    if kind is JSON:
        return json.dumps(value)
    if isinstance(value, BaseModel):
        return repr([value.model_dump_json(exclude_unset=True), value == value.model_copy(deep=True)])
    if isinstance(value, set):
        return repr([sorted(map(ordered, value)), value == set(value), len(copy.copy(value))])
    if isinstance(value, dict) and kind in MORE and "frozenset" not in repr(kind.annotation):
        ways = (
            lambda: dict(value),
            lambda: {**value},
            lambda: value,
            lambda: value | {},
            lambda: [value == dict(value), dict(value) != value],
            lambda: [len(value), 1 in value, value.get(2), list(value.values()), value.keys() & {"a"}],
            lambda: json.dumps(value),
            lambda: sorted(json.loads(adapter(kind.annotation).dump_json(value, warnings=False)).items()),
            lambda: adapter(kind.annotation).validate_python(value),
            lambda: [copy.copy(value), copy.deepcopy(value), pickle.loads(pickle.dumps(value)), value.copy()],
        )
        return repr(dice.pick(ways)())
    return repr([isinstance(value, cls) for cls in (list, deque, dict, defaultdict, Counter, OrderedDict)])


def machine_class(seed):
    dice, known = Dice(seed), [*generated.SCALARS, *MORE]
    for number in range(6):
        known.append(generated.draw(dice, [dice.pick(known), *known[-3:]], f"Type{number}"))
    chosen = [*known[-4:], dice.pick(MORE), dice.pick(MORE)]
    types = {f"field{at}": sequence(list[each.annotation], list, each) for at, each in enumerate(chosen)}

    def change(self, seed, count):
        dice, report = Dice(seed), []
        kind = value = None
        for _ in range(count):
            found = generated.objects(self, types)

            def new(kind, found=found):
                existing = [value for each, value in found if each is kind]
                is_old = existing and kind is not JSON and dice.below(2)
                return dice.pick(existing) if is_old else kind.make(dice, new)

            if value is None or dice.below(2):  # else it may have left the state
                kind, value = dice.pick([each for each in found if each[0].change])
            try:
                outcome = scramble(kind, value, dice, new)
            except (LookupError, ValueError) as error:
                outcome = type(error)
            report += [repr(outcome), seen(kind, value, dice)]
            if dice.below(8) == 0:
                name = dice.pick(list(types))
                setattr(self, name, [*getattr(self, name), new(chosen[list(types).index(name)])])
            if dice.below(4) == 0:
                self.alarm(1 + dice.below(50), self.ring, dice.pick(KEYS))
            if dice.below(4) == 0:
                report.append(repr(self.cancel_alarm(self.ring, dice.pick(KEYS))))
        return report

    def step(self, seed: int, count: int, error: str) -> list[str]:
        report = change(self, seed, count)
        if error == "misfit":
            self.rung.append("text")
        elif error:
            raise {"refusal": Refused, "bug": KeyError}[error]("no")
        return report

    def peek(self, seed: int, count: int) -> list[str]:
        return change(self, seed, count)

    def ring(self, key: float) -> None:
        self.rung.append(key)

    annotations = {name: kind.annotation for name, kind in types.items()} | {"rung": list[float]}
    methods = {"step": command(step), "peek": query(peek), "ring": ring}
    return type("Scrambled", (Machine,), {"__module__": __name__, "__annotations__": annotations, **methods})
