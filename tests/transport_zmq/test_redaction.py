"""A secret or a token in the wrong place appears in no error. No test here opens a socket."""

import inspect
import os
import sys
import tempfile
import traceback
from contextlib import chdir

import click
import pytest
from click.testing import CliRunner

from quorate import Client, Member, QuorateError
from quorate.actors.log import logger
from quorate.cli.main import cli, main
from quorate.client.environment import VARIABLES
from quorate.runtime.errors import variable
from quorate.runtime.options import OPTIONS
from tests.support.tokens import OLD, token

pytestmark = [pytest.mark.contract("A7"), pytest.mark.parametrize("text", [OLD, token()], ids=["secret", "token"])]

ONLY_PARSED = ("bench", "demo", "gateway", "sim")  # they would run for long


def repeats(output, text):
    joined = "".join(output.split()).lower()
    return any(text[at : at + 16] in joined for at in range(15, len(text) - 15))


def commands(group=cli, words=()):
    for name in group.list_commands(None):
        command = group.get_command(None, name)
        if isinstance(command, click.Group):
            yield from commands(command, (*words, name))
        else:
            yield (*words, name), command


def command_lines(command, text):
    """Yield a command's arguments, with the text in each position in turn."""

    def given(parameter, value):
        return [value] if isinstance(parameter, click.Argument) else [parameter.opts[0], *[value] * parameter.nargs]

    for target in [None, *(each for each in command.params if not getattr(each, "is_flag", False))]:
        used = [each for each in command.params if each.required or each is target]
        line = [word for each in used for word in given(each, text if each is target else "1")]
        yield line if target else [*line, text]


@pytest.fixture(autouse=True)
def no_cluster(monkeypatch, tmp_path):
    for name in [name for name in os.environ if name.startswith("QUORATE_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("QUORATE_ENDPOINTS", "not-an-address")
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def leaks(monkeypatch, tmp_path, text):
    """Whether a command repeats the text. The result of a successful command is data, and does not count."""

    def run(*words, **environment):
        monkeypatch.setattr(sys, "argv", ["quorate", *map(str, words)])
        with chdir(tempfile.mkdtemp(dir=tmp_path)):
            result = CliRunner().invoke(click.Command("run", callback=main), env=environment)
        assert result.exception is None or isinstance(result.exception, SystemExit), (words, result.exception)
        return repeats(result.output if result.exit_code else result.stderr, text)

    return run


def test_every_argument_of_every_command(text, leaks, monkeypatch):
    lines = [[text], ["get", f"--{text}"]]
    for words, command in commands():
        if words[0] in ONLY_PARSED:
            monkeypatch.setattr(command, "callback", None)
        form = ["--json"] if any("--json" in each.opts for each in command.params) else []
        lines += [[*words, *form, *line] for line in command_lines(command, text)]

    assert len(lines) > 400
    assert not (found := [" ".join(line) for line in lines if leaks(*line)]), "\n".join(found)


def test_every_variable(text, leaks):
    names = ["config", "secret", *(option.name for option in OPTIONS)]

    assert [name for name in names if leaks("config", "show", "--json", **{variable(name): text})] == []
    assert [name for name in VARIABLES if leaks("get", "--json", "k", **{name: text})] == []


def test_every_position_in_a_file(text, leaks, tmp_path):
    file = tmp_path / "file"
    file.touch(0o600)
    shapes = ["@", "[@]", "@ = 1", "name = @", "secret = '@'", "[peers]\nsecret = '@'", "[peers]\n@ = 1"]
    for content in [*shapes, *(f"{option.name} = '@'" for option in OPTIONS)]:
        file.write_text(content.replace("@", text))
        assert not leaks("config", "show", "--json", "--config", file), content
    for content in ["@", "@ peer key", "n1 @ key", "n1 peer @", '{"@": 1}', '{"id": "@"}']:
        file.write_text(content.replace("@", text))
        for line in ["keys show", "verify", "boards check", "token create web --secret-file", "get k --token-file"]:
            assert not leaks(*line.split(), file), (content, line)


def test_every_argument_of_a_member_and_a_client(text):
    keywords = {"machine", "config", "dev", "secret", "start_timeout", *(option.attribute for option in OPTIONS)}
    for kind, names in (Member, keywords), (Client, inspect.signature(Client).parameters):
        for name in names:
            with pytest.raises(QuorateError) as caught:
                kind(**{name: text})
            assert not repeats("".join(traceback.format_exception(caught.value)) + repr(caught.value), text), name


def test_log(text, caplog, monkeypatch):
    monkeypatch.setattr("quorate.actors.log._loguru_users", 0)
    logger.warning("cannot reach {}", text)

    assert "cannot reach quorate_" in caplog.text and not repeats(caplog.text, text)
