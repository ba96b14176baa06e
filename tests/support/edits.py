"""Plants a bug for the length of one test."""

import inspect
import sys
import textwrap


def edit_method(monkeypatch, method, before, after):
    """Replace a piece of a method's source, which must occur once."""
    source = textwrap.dedent(inspect.getsource(method))
    assert source.count(before) == 1
    module = sys.modules[method.__module__]
    owner, name = method.__qualname__.split(".")
    defined = {}
    exec(source.replace(before, after), vars(module), defined)
    monkeypatch.setattr(getattr(module, owner), name, defined[name])
