"""The `quorate` command."""

from __future__ import annotations

import importlib
import io
import keyword
import sys
from typing import TYPE_CHECKING, Any

import click

from quorate.cli import output
from quorate.cli.standard_error import hide_secrets
from quorate.system.support import UnsupportedSystem, require_unix

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

DISTRIBUTION = "quorate-raft"
COMMANDS = {
    "backup": "Back up a cluster, or one member, to a file.",
    "backups": "List the backups in a bucket.",
    "bench": "Measure the speed of a cluster.",
    "boards": "Create and check the configuration files for a cluster of boards.",
    "call": "Call a command or query of a typed machine.",
    "cas": "Store VALUE under KEY if it holds what you expect.",
    "check": "Check whether a typed machine's class is safe to deploy.",
    "config": "Show the settings of a daemon.",
    "debug": "Inspect running daemons and change their log level.",
    "delete": "Delete KEY, or all keys with a prefix.",
    "expire": "Change when KEY expires.",
    "export": "Write keys and values as JSON lines.",
    "gateway": "Serve a cluster as HTTP and JSON.",
    "get": "Print the value of KEY.",
    "import": "Store the keys and values of a JSON lines file.",
    "incr": "Add to the integer under KEY.",
    "init": "Create the cluster of a new service's replicas, once.",
    "keys": "Create keys and manage the allow-list.",
    "lease": "Grant, renew, inspect and revoke leases.",
    "lock": "Run a command while holding a lock.",
    "member": "Show and change the members of a cluster.",
    "put": "Store VALUE under KEY.",
    "queue": "List and show the work queues, and requeue their dead letters.",
    "quota": "Show the size of the state, and set its quotas.",
    "recover": "Create a new cluster from one survivor when a majority is lost.",
    "restore": "Create a new cluster from a backup.",
    "secret": "Create the secret that the members of a cluster share.",
    "serve": "Run one member of a cluster.",
    "snapshot": "Inspect, export and import snapshots.",
    "state": "Print the state of a cluster, a member or a backup as JSON.",
    "status": "Show each node's role, log position and problems.",
    "token": "Create and revoke the tokens of clients.",
    "transfer": "Transfer leadership to another member.",
    "verify": "Check a backup without restoring it.",
    "wal": "Inspect the write-ahead log of a data directory.",
    "watch": "Print each change of KEY, or run a command for it.",
    "work": "Run the workers of a program's queues.",
}
SIM_COMMANDS = {
    "check": "Check whether a history of operations is linearizable.",
    "convert": "Convert a trace for other tools.",
    "explain": "Draw a trace as a space-time diagram, in one HTML file.",
    "explore": "Check every state that a small cluster can reach.",
    "replay": "Repeat a recorded run and compare it with its trace.",
    "run": "Simulate clusters under faults and check every promise.",
    "shrink": "Reduce a failing run to the fewest members and faults.",
    "soak": "Simulate seed after seed until you stop it.",
}
SHELLS = ("bash", "fish", "zsh")
COMPLETE_VARIABLE = "_QUORATE_COMPLETE"  # set by the shell's completion script when it asks for suggestions
INTERRUPTED = 130  # the shell's exit code for Ctrl-C


def main() -> None:
    """Run the command line; the entry point of the installed command."""
    hide_secrets()
    try:
        # click would expand *, ~ and variables in keys and values, even in quoted ones.
        sys.exit(cli.main(standalone_mode=False, complete_var=COMPLETE_VARIABLE, windows_expand_args=False))
    except click.ClickException as error:
        output.exit_with_error(error, error.exit_code, _shown(error))
    except click.Abort, KeyboardInterrupt:
        sys.stderr.write("quorate: interrupted\n")
        sys.exit(INTERRUPTED)
    except OSError as error:
        output.end(error)


def _shown(error: click.ClickException) -> str:
    """Format an error, escaping control characters: the message may quote user input or a file."""
    shown = io.StringIO()
    error.show(shown)
    text = shown.getvalue() + _advice(error)
    if not text.replace("\n", "").isprintable():
        from quorate.actors.text import lines  # imported lazily: it is slow to load

        text = lines(text)
    return text.removesuffix("\n")


def _advice(error: click.ClickException) -> str:
    """Return a hint if an unknown option might be a value that starts with "-"; otherwise ""."""
    if not isinstance(error, click.NoSuchOption) or error.possibilities or error.ctx is None:
        return ""
    command = error.ctx.command
    if hint := getattr(command, "unknown_option_hint", None):
        return f"{hint}\n"
    if not any(isinstance(each, click.Argument) for each in command.params):
        return ""
    values = " ".join(command.collect_usage_pieces(error.ctx)[1:])
    return f"To pass it as a value, put -- before the arguments: {error.ctx.command_path} -- {values}\n"


class _Subcommands(click.Group):
    """A group of commands, most of which are modules in a package. Only the command that runs is imported."""

    def __init__(self, package: str, summaries: dict[str, str], **settings: Any) -> None:
        super().__init__(**settings)
        self._modules = {name: f"{package}.{name}" + ("_" if keyword.iskeyword(name) else "") for name in summaries}
        self._summaries = summaries

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.meta.setdefault(output.ARGUMENTS, tuple(args))
        return super().parse_args(ctx, args)

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted([*super().list_commands(ctx), *self._modules])

    def get_command(self, ctx: click.Context, name: str) -> click.Command | None:
        if name not in self._modules:
            return super().get_command(ctx, name)
        command: click.Command = importlib.import_module(self._modules[name]).command
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        with formatter.section("Commands"):
            formatter.write_dl(self._lines())

    def resolve_command(self, ctx: click.Context, args: list[str]) -> Any:
        """Return the command named by the arguments; for an unknown name, suggest the closest match."""
        name = args[0]
        if not name.startswith("-") and not ctx.resilient_parsing and self.get_command(ctx, name) is None:
            from difflib import get_close_matches

            near = get_close_matches(name, self.list_commands(ctx), n=1)
            ctx.fail(f"No such command {name!r}.{''.join(f' Did you mean {found!r}?' for found in near)}")
        return super().resolve_command(ctx, args)

    def invoke(self, ctx: click.Context) -> Any:
        try:
            result = super().invoke(ctx)
            print(end="", flush=True)  # surface write errors here rather than at interpreter exit
        except BrokenPipeError as error:  # click would exit with 1, which means "no"
            output.end(error)
        except UnsupportedSystem as error:
            output.exit_with_error(error, click.UsageError.exit_code)
        return result

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        from click.shell_completion import CompletionItem

        known = [CompletionItem(name, help=text) for name, text in self._lines() if name.startswith(incomplete)]
        return known + click.Command.shell_complete(self, ctx, incomplete)

    def _lines(self) -> list[tuple[str, str]]:
        own = {name: command.get_short_help_str(80) for name, command in self.commands.items()}
        return sorted({**own, **self._summaries}.items())


@click.group(
    cls=_Subcommands,
    package="quorate.cli.commands",
    summaries=COMMANDS,
    context_settings={"help_option_names": ["-h", "--help"]},
)
@click.version_option(package_name=DISTRIBUTION, prog_name="quorate")
def cli() -> None:
    """A replicated key-value store, and Raft for state machines of your own.

    \b
    See it work:      quorate demo --processes
    Run a member:     quorate serve --help
    Store something:  quorate put color blue
    Try to break it:  quorate sim run --seeds 100
    Look at a disk:   quorate wal verify DIR
    Keep a copy:      quorate backup FILE
    """
    from quorate.actors.log import using_loguru

    context = click.get_current_context()
    if context.invoked_subcommand != "work":  # whose process, and so whose log, belongs to the user's program
        context.with_resource(using_loguru())


@cli.command()
@click.option(
    "--processes", is_flag=True, help="Run three real daemons on this machine, and kill the leader with SIGKILL."
)
@click.option(
    "--boards", is_flag=True, help="Run five boards as MicroPython processes, and kill the leader and a follower."
)
@click.option("--micropython", metavar="PATH", help="MicroPython interpreter for --boards.  [default: from PATH]")
@click.option("--json", "as_json", is_flag=True, help="Print only one JSON object; needs --processes or --boards.")
def demo(processes: bool, boards: bool, micropython: str | None, as_json: bool) -> None:
    """Watch a three-node cluster lose its leader without losing data.

    This starts three nodes in one process, writes, kills the leader, writes to the next one, and restarts the old one.
    Every step checks that no acknowledged write was lost. It takes about ten seconds.

    With --processes the nodes are daemons, as quorate serve runs them. Each has its own process, ports and temporary
    data directory. A client keeps writing while the leader is killed with kill -9. This takes about twenty seconds.

    With --boards, five MicroPython processes run the same code as real boards and communicate over UDP. All accept
    writes while the leader and one follower are killed with kill -9 and restarted. This takes about fifteen seconds.

    Exit code 0 if every check passed, 1 if one failed, 2 if MicroPython is not found, 130 after Ctrl-C.
    """
    from quorate.cli.console import plain_console

    if as_json and not (processes or boards):
        raise click.UsageError("--json needs --processes or --boards")
    if processes and boards:
        raise click.UsageError("choose --processes or --boards")
    if micropython is not None and not boards:
        raise click.UsageError("--micropython needs --boards")
    if processes or boards:
        console, pace_s = plain_console(quiet=as_json), 0.0 if as_json else 1.2
        if boards:
            require_unix("the demo of boards")
            from quorate.cli.commands.settings_options import refuse
            from quorate.cli.demo.board_process import NoMicroPython, find
            from quorate.cli.demo.boards import run as run_boards

            try:
                interpreter = find(micropython)
            except NoMicroPython as error:
                refuse(error)
            found = run_boards(console, interpreter, pace_s=pace_s)
        else:
            from quorate.cli.demo.play import run as run_processes

            found = run_processes(console, pace_s=pace_s)
        if as_json:
            import json

            click.echo(json.dumps(found))
        sys.exit(0 if found["passed"] else 1)

    from quorate.cli.demo.in_process import run

    sys.exit(0 if run(plain_console()) else 1)


@cli.command()
@click.argument("shell", type=click.Choice(SHELLS))
def completion(shell: str) -> None:
    """Print the completion script for a shell.

    \b
      bash:  quorate completion bash > ~/.local/share/bash-completion/completions/quorate
      zsh:   quorate completion zsh > ~/.zfunc/_quorate, with ~/.zfunc in fpath before compinit
      fish:  quorate completion fish > ~/.config/fish/completions/quorate.fish

    For the current shell only: source <(quorate completion bash). Needs bash 4.4 or newer.
    """
    from click.shell_completion import get_completion_class

    made = get_completion_class(shell)
    assert made is not None, shell
    found = made(cli, {}, "quorate", COMPLETE_VARIABLE)
    click.echo(found.source_template % found.source_vars())


@cli.group(cls=_Subcommands, package="quorate.cli.sim", summaries=SIM_COMMANDS)
def sim() -> None:
    """Run clusters in a deterministic simulator, under faults."""
