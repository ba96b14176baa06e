"""Intercepting a function that is written in C."""

import copy
import gc
import inspect
import math
import pickle
from datetime import date, datetime
from functools import partial

import pytest

from quorate.system.interposition import intercept, set_on_type
from quorate.typed.determinism import install


def test_every_reference_is_intercepted_and_looks_as_before():
    function, calls = math.erfc, []  # a function that no other test uses
    references = (function, partial(function), lambda x: function(x))
    for _ in range(100):  # lets the interpreter specialize the call
        references[-1](0)

    def looks():
        return repr(function), function.__doc__, hash(function), inspect.signature(function)

    before = looks()

    intercept(function, lambda original: lambda x: calls.append(x) or original(x))

    assert [each(0) for each in references] + list(map(function, [0])) == [1.0] * 4
    assert calls == [0] * 4
    assert looks() == before
    assert pickle.loads(pickle.dumps(function)) is copy.deepcopy(function) is math.erfc


def test_each_kept_class_method_is_a_new_object():
    install()

    kept = [datetime.now for _ in range(5)]

    assert len(set(map(id, kept))) == 5
    assert {type(each) for each in kept} == {type(datetime.now)}


def test_class_methods_neither_leak_nor_pass_their_class_on():
    install()
    cls = type(date.today)

    for _ in range(2000):
        date.today(), datetime.today()

    assert sum(type(each) is cls for each in gc.get_referrers(date, datetime)) < 100
    assert not any(type(each) is cls for each in ["".format for _ in range(100)])


def test_function_in_python_is_rejected():
    with pytest.raises(TypeError, match="written in C"):
        intercept(copy.copy, lambda original: original)


def test_read_only_class_attribute_is_set():
    class Record:
        pass

    assert Record().__dict__ == {}

    set_on_type(Record, "__dict__", property(lambda self: {"seen": True}))

    assert Record().__dict__ == {"seen": True}
