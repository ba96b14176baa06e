"""Captures the library's log as a host program would."""

import logging
from contextlib import contextmanager
from unittest.mock import patch

import pytest

from quorate.actors.log import MUTED


@contextmanager
def captured_log():
    """Yield a list that receives a line with the level and message of each record of the logger "quorate"."""
    lines = []
    handler = logging.Handler()
    handler.setFormatter(logging.Formatter("{levelname} {message}", style="{"))
    handler.emit = lambda record: lines.append(handler.format(record) + "\n")
    logger = logging.getLogger("quorate")
    level = logger.level
    logger.setLevel(logging.DEBUG)
    logger.addHandler(handler)
    try:
        with patch("quorate.actors.log.is_direct", True):  # as the pytest plugin does for `caplog`
            yield lines
    finally:
        logger.removeHandler(handler)
        logger.setLevel(level)


@contextmanager
def unmuted_log():
    """Like `captured_log`, within a simulation, which otherwise mutes its members."""
    token = MUTED.set(False)
    try:
        with captured_log() as lines:
            yield lines
    finally:
        MUTED.reset(token)


@pytest.fixture
def logged():
    """Collects what is logged while the test runs, one string per record, as a user would see it."""
    with captured_log() as lines:
        yield lines
