"""The `quorate` command. Start at `main.py`, which imports a subcommand only when it runs."""
