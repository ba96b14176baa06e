"""The exception tree."""

import inspect
import pickle
import pkgutil
import traceback
from importlib import import_module

import pytest

import quorate
from quorate import FatalError, LocalCluster, NoEffect, OutcomeUnknown, QuorateError, TookEffect, errors

PACKAGES = ("quorate.raft", "quorate.actors", "quorate.transport_sim", "quorate.transport_zmq", "quorate")
BRANCHES = (NoEffect, OutcomeUnknown, TookEffect, FatalError)


def subclasses(kind):
    for subclass in kind.__subclasses__():
        yield subclass
        yield from subclasses(subclass)


@pytest.fixture(scope="module")
def defined():
    """Every exception class of ours, public or not."""
    names = set(PACKAGES)
    for package in PACKAGES:
        found = pkgutil.walk_packages(import_module(package).__path__, package + ".")
        importable = [each.name for each in found if not each.name.endswith("__main__") and ".windows" not in each.name]
        names |= {import_module(name).__name__ for name in importable}
    return {error for error in subclasses(BaseException) if error.__module__ in names}


def test_exported_errors_match_the_error_hierarchy(defined):
    exported = {getattr(quorate, name) for name in quorate.__all__ if inspect.isclass(getattr(quorate, name))}
    tree = {error for error in defined if issubclass(error, QuorateError) and not error.__qualname__.startswith("_")}

    assert {kind for kind in exported if issubclass(kind, BaseException)} == tree
    assert {getattr(errors, name) for name in errors.__all__} == tree


def test_every_error_belongs_to_exactly_one_category():
    assert set(QuorateError.__subclasses__()) >= set(BRANCHES)
    for error in {getattr(errors, name) for name in errors.__all__} - {QuorateError}:
        assert sum(issubclass(error, branch) for branch in BRANCHES) == 1, error


def test_tracebacks_show_public_error_names():
    class Mine(quorate.Refused):
        pass

    assert {getattr(errors, name).__module__ for name in errors.__all__} == {"quorate"}
    assert traceback.format_exception_only(quorate.LeaseExpired(7))[0].startswith("quorate.LeaseExpired: ")
    assert Mine.__module__ == __name__


def test_every_error_survives_pickling(defined):
    assert len(defined) > len(errors.__all__)
    for kind in defined:
        error = kind.__new__(kind, "a message")  # unpickling must not call the constructor, whatever it takes
        error.offset = 7
        again = pickle.loads(pickle.dumps(error))
        assert (type(again), again.args, vars(again)) == (kind, ("a message",), {"offset": 7}), kind


def test_rejected_put_still_raises_proposal_refused():
    with LocalCluster(1) as cluster:
        with pytest.raises(quorate.ProposalRefused) as raised:
            cluster.put("", "v")
        with pytest.raises(quorate.ProposalRefused):
            cluster.put("k", "v", lease=12345, timeout=60)

    assert isinstance(raised.value, ValueError)
    assert isinstance(raised.value, quorate.UsageError)


def test_proposal_refused_handlers_do_not_catch_state_machine_errors():
    """Programs retry on these two, and handle the others in a later clause."""
    for answer in (quorate.Refused, quorate.Compacted, quorate.NotAnswerable, quorate.ResultNotKept):
        assert not issubclass(answer, (quorate.ProposalRefused, OutcomeUnknown))
