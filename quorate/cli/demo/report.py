"""Output of the multi-process demos: steps, checks and member tables."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.table import Table
from rich.text import Text

NUMBERS = {"term": "term", "last entry": "last_index", "committed": "commit_index", "applied": "applied_index"}


class Report:
    """Prints a demo's progress to the console, and records the result of each check.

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
        self.console.print(Text.assemble("\n", (f"{self._steps}. {title}.", "bold"), f" {story}"))

    def check(self, held: bool, claim: str) -> None:
        self.passed = self.passed and held
        self.checks.append({"claim": claim, "held": held})
        yes, no = ("ok:", "NOT:") if self.console.options.ascii_only else ("✓", "✗")
        mark = (yes, "green") if held else (no, "bold red")
        self.console.print(Text.assemble("  ", mark, f" {claim}"))

    def table(self, processes: Mapping[str, int | None], nodes: Mapping[str, Mapping[str, Any] | None]) -> None:
        """Print a table of the members: the pid of each running one, and the status of each that has answered."""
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
                table.add_row(id, shown, Text("down", "red"), *("" for _ in NUMBERS))
            else:
                role = Text(node["role"], "bold green") if node["role"] == "leader" else node["role"]
                table.add_row(id, shown, role, *(str(node[name]) for name in NUMBERS.values()))
        self.console.print(table)

    def end(self, folder: Path) -> None:
        """Print the verdict; `folder` is the directory that holds the logs."""
        if self.passed:
            self.console.print("\nAll checks passed: no acknowledged write was lost.", style="bold green")
        else:
            self.console.print(f"\nA check failed; see above, and the logs in {folder}.", style="bold red")
