"""The subcommands of `quorate sim`: each module exports one as `command`."""
