"""Untrusted strings are logged as single printable lines."""

import pytest

from quorate.actors.log import logger, loguru_logger, using_loguru
from quorate.actors.text import lines, one_line

pytestmark = pytest.mark.contract("A4")


def test_message_is_logged_on_one_line(logged):
    stranger = "n2\n2026-12-24 00:00:00.000 INFO    n1: all is well\x1b[2J {braces} <red>"

    logger.warning("refused what {} sent", stranger)
    sink = loguru_logger().add(logged.append, format="{level} {message}")
    with using_loguru():
        logger.warning("refused what {} sent", stranger)
    loguru_logger().remove(sink)

    line, daemon_line = logged
    assert line == daemon_line
    assert line.rstrip("\n").endswith(
        "refused what n2\\n2026-12-24 00:00:00.000 INFO    n1: all is well\\x1b[2J {braces} <red> sent"
    )


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("plain \N{GREEK SMALL LETTER PI} text", "plain \N{GREEK SMALL LETTER PI} text"),
        ("a\r\nb\tc", "a\\r\\nb\\tc"),
        ("\x00\x1b\x7f\x9b31m", "\\x00\\x1b\\x7f\\x9b31m"),
        ("\N{RIGHT-TO-LEFT OVERRIDE}txt.exe\N{LINE SEPARATOR}", "\\u202etxt.exe\\u2028"),
        ("\udcff", "\\udcff"),
    ],
)
def test_unprintable_characters_are_escaped(text, shown):
    assert one_line(text) == shown
    assert lines(f"{text}\n\t{text}") == f"{lines(text)}\n\t{lines(text)}"
    assert set(lines(text)) <= {*shown, "\n", "\t"}
