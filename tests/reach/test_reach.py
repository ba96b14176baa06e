"""The reach report names branches, sees which of them run, and explains only those that exist."""

import ast

import pytest

from tests.reach import report
from tests.reach.branches import branches, probed

SOURCE = """
class Parser:
    def hook(self): ...

    def total(self, words):
        total = 0
        for word in words:
            try:
                total += int(word) if word else 1
            except ValueError:
                if total:
                    break
        return total
"""


@pytest.mark.parametrize(
    ("words", "total", "taken"),
    [
        ([], 0, []),
        ([""], 1, ["for word", "unless word"]),
        (["x", "2"], 2, ["for word", "if word", "except ValueError", "unless total"]),
        (["2", "x", "2"], 2, ["for word", "if word", "except ValueError", "if total"]),
    ],
)
def test_probes_report_the_branches_that_are_taken(words, total, taken):
    names = dict(enumerate(branches(ast.parse(SOURCE))))
    hit = set()
    module = {"__probe__": hit.add}
    exec(probed(SOURCE, names), module)

    assert module["Parser"]().total(words) == total
    assert {names[number] for number in hit} == {"Parser.total", *(f"Parser.total: {each}" for each in taken)}


def test_only_the_outermost_missed_branch_is_listed(monkeypatch):
    found = {("a.py", name): branch for name, branch in branches(ast.parse(SOURCE)).items()}
    monkeypatch.setattr(report, "all_branches", lambda: found)
    reach = report.Reach()
    reach.branches = dict.fromkeys(found, 40) | {("a.py", "Parser.total"): 39}

    assert reach.missed(40) == [("a.py", "Parser.total: for word")]
    assert reach.missed(41) == []

    reach.branches = {("a.py", "Parser.total"): 0}
    reach.scripted = found.keys() - {("a.py", "Parser.total: if word")}
    assert reach.missed(40) == [("a.py", "Parser.total: if word")]


@pytest.mark.long
def test_every_explanation_names_a_branch():
    assert not report.explanations().keys() - report.all_branches().keys()
