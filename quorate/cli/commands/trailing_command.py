"""Parses command lines that end in `-- COMMAND [ARG]...`."""

from __future__ import annotations

import click


class WithTrailingCommand(click.Command):
    """A command whose last argument, `argv`, must follow `--`, so that a stray word is never executed.

    A first argument that begins with a dash needs a `--` of its own: `watch -- -key -- COMMAND`.
    """

    unknown_option_hint = "Put -- before the command to run, and another before a name or key that begins with a dash."

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        rest = super().parse_args(ctx, list(args))
        argv = ctx.params.get("argv")
        if argv and not ctx.resilient_parsing:
            if argv[0] == "--" and len(argv) > 1:
                ctx.params["argv"] = argv[1:]
            elif args[-len(argv) - 1] != "--":
                ctx.fail(f"Got unexpected extra argument ({argv[0]}). To run a command, put -- directly before it.")
        return rest
