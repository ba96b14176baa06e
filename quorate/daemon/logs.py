"""The log of a process that Quorate owns. An embedded member logs through its host instead."""

import os

from quorate.actors.logging.line import as_colored, as_human, as_json, as_text
from quorate.actors.logging.process_log import ProcessLog
from quorate.system import streams


def set_up(node: str, level: str, form: str) -> ProcessLog:
    """Send the log to stderr; the caller must close the returned log on exit.

    Args:
        node: the id of the member, included in every line.
        level: one of `options.LOG_LEVELS`.
        form: one of `options.LOG_FORMATS`.
    """
    human = as_colored if streams.stderr_shows_colors() and "NO_COLOR" not in os.environ else as_human
    return ProcessLog(node, level.upper(), {"json": as_json, "text": as_text}.get(form, human))
