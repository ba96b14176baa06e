"""The text of a job's exception cannot forge log lines, or control a terminal."""

import traceback

import pytest

from quorate.actors.log import MUTED
from quorate.queues.failures import MAX_TEXT, one_line, report

TEXT = "sent\nFORGED \x1b[2J"


class Computed(Exception):
    def __str__(self):
        return TEXT


class Unprintable(Exception):
    def __str__(self):
        raise ValueError(TEXT)


def failure(**attributes):
    error = ValueError("harmless")
    for name, value in attributes.items():
        setattr(error, name, value)
    return error


def logged(error, caplog):
    """Return what a handler prints that formats the exception by itself."""
    try:
        raise error
    except BaseException:
        report(TEXT, error)
    (record,) = [record for record in caplog.records if record.funcName == "logged"]
    assert record.getMessage().isprintable()
    return "".join(traceback.format_exception(*record.exc_info))


ERRORS = {
    "message": lambda: SystemExit(TEXT),
    "computed": Computed,
    "cause": lambda: failure(__cause__=OSError(TEXT)),
    "context": lambda: failure(__context__=OSError(TEXT)),
    "note": lambda: failure(__notes__=[TEXT]),
    "group": lambda: ExceptionGroup(TEXT, [failure()]),
    "member": lambda: BaseExceptionGroup("outer", [ExceptionGroup("inner", [Computed()]), KeyboardInterrupt()]),
}


@pytest.mark.contract("A4")
@pytest.mark.parametrize("place", ERRORS)
def test_text_is_escaped_and_the_traceback_kept(place, caplog):
    error = ERRORS[place]()

    text = logged(error, caplog)

    assert r"sent\nFORGED \x1b[2J" in text
    assert "\x1b" not in text
    assert "raise error" in text
    assert f"{type(error).__name__}: " in text


def test_syntax_error_does_not_quote_its_input(caplog):
    assert "FORGED" not in logged(SyntaxError("invalid", ("template", 1, 1, TEXT)), caplog)


@pytest.mark.parametrize("length", [1, 2000])
def test_long_and_circular_chains_are_cut(length, caplog):
    first = Computed()
    last = first
    for _ in range(length):
        last = failure(__cause__=last)
    first.__cause__ = last

    assert "\x1b" not in logged(last, caplog)


def test_handlers_get_a_harmless_exception_itself(caplog):
    error = failure(__cause__=KeyError("key"))

    report("failed", error)

    assert error in [record.exc_info[1] for record in caplog.records if record.exc_info]


def test_simulated_failures_are_not_logged(caplog):
    token = MUTED.set(True)
    report("muted", failure())
    MUTED.reset(token)

    assert "muted" not in caplog.messages


def test_summary_is_one_bounded_line():
    assert one_line(Computed()) == r"Computed: sent\nFORGED \x1b[2J"
    assert one_line(TimeoutError()) == "TimeoutError"
    assert "whose message raises ValueError" in one_line(Unprintable())
    assert len(one_line(ValueError("\n" * 5000))) == MAX_TEXT
