"""Runs the `quorate` command in the test's process."""

import json

from click.testing import CliRunner

from quorate.cli.main import cli


class Shell:
    """Runs commands in this process, where the nodes are."""

    def __init__(self, *more):
        self._more = more

    def run(self, *arguments, **settings):
        return CliRunner().invoke(cli, [*arguments, *self._more], **settings)

    def bytes(self, *arguments):
        return self.run(*arguments).stdout_bytes

    def __call__(self, *arguments, code=0, **settings):
        result = self.run(*arguments, **settings)
        assert result.exception is None or isinstance(result.exception, SystemExit), result.exception
        assert code is None or result.exit_code == code, result.output
        assert "Traceback" not in result.output
        return result.stdout if code in (0, 1, None) or "--json" in arguments else result.stderr

    def json(self, *arguments, code=0):
        return json.loads(self(*arguments, "--json", code=code))
