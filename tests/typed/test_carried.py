"""Records share their carried data only if it is the same."""

from quorate.typed.carried import Carried
from quorate.typed.encoding import VALUE_2


def test_repeated_values_are_kept_once_and_equal_ones_are_told_apart():
    values = [0, 0, False, 0.0, -0.0, {"a": 1, "b": 2}, {"b": 2, "a": 1}, [], []]
    records = [object() for _ in values]
    carried = Carried()

    for record, value in zip(records, values, strict=True):
        carried.keep(record, "Order", ["extra"], {"extra": value})

    assert repr([carried.of(record, VALUE_2)["extra"] for record in records]) == repr(values)
    assert len(carried.values["Order", "extra"]) == 7
