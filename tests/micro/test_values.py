"""Values and results are encoded identically everywhere, and what cannot be stored is rejected."""

import subprocess
from collections import OrderedDict
from contextlib import suppress
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.micro.values import decode, encode
from tests.micro.values import SAMPLE
from tests.micropython.interpreters import micropython  # noqa: F401

VALUES = st.recursive(
    st.none()
    | st.booleans()
    | st.integers()
    | st.floats(allow_nan=False, allow_infinity=False)
    | st.text()
    | st.binary(),
    lambda inner: st.lists(inner) | st.tuples(inner) | st.dictionaries(st.text(), inner),
    max_leaves=6,
)


def nested(depth):
    return [nested(depth - 1)] if depth else 0


@given(VALUES)
def test_decoding_returns_an_equal_value_of_the_same_types(value):
    copy = decode(encode(value))

    assert (copy, type(copy), encode(copy)) == (value, type(value), encode(value))


def test_order_of_a_dict_does_not_change_its_bytes():
    assert encode({"a": 1, "b": 2}) == encode({"b": 2, "a": 1})


def test_micropython_writes_and_reads_the_same_bytes(micropython):  # noqa: F811
    program = (
        f"from micro.values import *\nvalue = {SAMPLE}\nprint(encode(value).hex(), decode(encode(value)) == value)"
    )

    ran = subprocess.run(
        [*micropython.argv, "-c", program], cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False
    )

    assert ran.stdout.split() == [encode(eval(SAMPLE)).hex(), "True"], ran.stderr


@pytest.mark.parametrize("value", [{1}, {1: 2}, [object()], bytearray(), OrderedDict()])
def test_unsupported_type_is_rejected(value):
    with pytest.raises(TypeError):
        encode(value)


@pytest.mark.parametrize("value", [float("nan"), [float("inf")], nested(9), [b"x" * 40_000] * 2], ids=range(4))
def test_unsupported_value_is_rejected(value):
    with pytest.raises(ValueError, match=r"finite|nested|large"):
        encode(value)


def test_deepest_value_is_decoded_and_deeper_bytes_are_not():
    data = encode(nested(8))

    assert decode(data) == nested(8)
    with pytest.raises(ValueError, match="not an encoded value"):
        decode(b"\x06" + len(data).to_bytes(2, "big") + data)


def test_damaged_bytes_raise_only_value_errors():
    data = encode(eval(SAMPLE))
    for at in range(len(data)):
        with pytest.raises(ValueError, match="not an encoded value"):
            decode(data[:at])
        for byte in (0, 2, 3, 4, 6, 8, 255):
            with suppress(ValueError):
                decode(data[:at] + bytes((byte,)) + data[at + 1 :])
