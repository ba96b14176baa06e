"""Runs a failing command through the entry point, which reports the errors that a subcommand alone does not."""

import io
import json
from contextlib import redirect_stderr, redirect_stdout
from unittest.mock import patch

import pytest

from quorate.cli.main import main


def json_error(*arguments, code=2):
    """Run `quorate ... --json`, check that it prints only an error object, and return that object's message."""
    with (
        patch("sys.argv", ["quorate", *map(str, arguments), "--json"]),
        redirect_stdout(io.StringIO()) as stdout,
        redirect_stderr(io.StringIO()) as stderr,
        pytest.raises(SystemExit) as ended,
    ):
        main()
    printed = json.loads(stdout.getvalue())
    assert (ended.value.code, printed["ok"]) == (code, False)
    assert printed["error"]
    assert printed["message"] in stderr.getvalue()
    return printed["message"]
