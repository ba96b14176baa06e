"""Output of the multi-process demos: steps, checks and member tables."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.table import Table

NUMBERS = {"term": "term", "last entry": "last_index", "committed": "commit_index", "applied": "applied_index"}


class Report:
    """Prints to a console, and records the result of each check.

    Attributes:
        passed: whether all checks succeeded so far.
        checks: every check so far, with the fields `claim` and `held`.
    """

    def __init__(self, console: Console) -> None:
        self.console = console
        self.passed = True
        self.checks: list[dict[str, Any]] = []
        self._steps = 0

    def step(self, title: str, story: str) -> None:
        self._steps += 1
        self.console.print(f"\n[bold]{self._steps}. {title}.[/] {story}", highlight=False)

    def check(self, held: bool, claim: str) -> None:
        """Print whether a claim is true, and record it."""
        self.passed = self.passed and held
        self.checks.append({"claim": claim, "held": held})
        yes, no = ("ok:", "NOT:") if self.console.options.ascii_only else ("✓", "✗")
        mark = f"[green]{yes}[/]" if held else f"[bold red]{no}[/]"
        self.console.print(f"  {mark} {claim}", highlight=False)

    def table(self, processes: Mapping[str, int | None], nodes: Mapping[str, Mapping[str, Any] | None]) -> None:
        """Print each member's pid, if it is running, and its status, if it has answered."""
        table = Table()
        table.add_column("node")
        table.add_column("process", justify="right")
        table.add_column("role", min_width=13)
        for name in NUMBERS:
            table.add_column(name, justify="right")
        for id, process in processes.items():
            node = nodes[id]
            shown = "-" if process is None else str(process)
            if node is None:
                table.add_row(id, shown, "[red]down[/]", *("" for _ in NUMBERS))
            else:
                role = f"[bold green]{node['role']}[/]" if node["role"] == "leader" else node["role"]
                table.add_row(id, shown, role, *(str(node[name]) for name in NUMBERS.values()))
        self.console.print(table)

    def end(self, folder: Path) -> None:
        """Print the verdict; `folder` is the directory that holds the logs."""
        if self.passed:
            self.console.print("\n[bold green]All checks passed: no acknowledged write was lost.[/]")
        else:
            self.console.print(f"\n[bold red]A check failed; see above, and the logs in {folder}.[/]", highlight=False)
