"""Intercepting a function that is written in C."""

import copy
import inspect
import math
import pickle
from functools import partial

import pytest

from quorate.typed.interposition import intercept, set_on_type
from quorate.typed.safety.fingerprints import fingerprint


def test_every_reference_is_intercepted_and_looks_as_before():
    function, calls = math.erfc, []  # a function that no other test uses
    references = (function, partial(function), lambda x: function(x))
    for _ in range(100):  # lets the interpreter specialize the call
        references[-1](0)

    def looks():
        code = fingerprint(type("User", (), {"constant": function}))
        return code, repr(function), function.__doc__, hash(function), inspect.signature(function)

    before = looks()

    intercept(function, lambda original: lambda x: calls.append(x) or original(x))

    assert [each(0) for each in references] + list(map(function, [0])) == [1.0] * 4
    assert calls == [0] * 4
    assert looks() == before
    assert pickle.loads(pickle.dumps(function)) is copy.deepcopy(function) is math.erfc


def test_function_in_python_is_rejected():
    with pytest.raises(TypeError, match="written in C"):
        intercept(copy.copy, lambda original: original)


def test_read_only_class_attribute_is_set():
    class Record:
        pass

    assert Record().__dict__ == {}

    set_on_type(Record, "__dict__", property(lambda self: {"seen": True}))

    assert Record().__dict__ == {"seen": True}
