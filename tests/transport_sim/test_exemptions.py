"""The list of exemptions, the code that uses them and the contract agree."""

import re

from quorate.transport_sim.world.exemptions import Exemption
from tests.logic import ROOT

CONTRACT = (ROOT / "docs/contract.md").read_text(encoding="utf-8")
SECTION = CONTRACT.partition("### Exemptions")[2].partition("\n## ")[0]
ASSUMPTIONS = dict(re.findall(r"^\| `(\w+)` \| (.+) \|$", SECTION, re.MULTILINE))
FOLDERS = ("transport_sim", "tests/service", "tests/transport_sim", "tests/workers", "tests/deploys", "tests/lives")


def test_contract_lists_exactly_the_exemptions():
    assert ASSUMPTIONS.keys() == Exemption.__members__.keys()


def test_each_exemption_cites_an_assumption_or_a_promise_that_exists():
    for name, text in ASSUMPTIONS.items():
        cited = [f"- **{id}**" for id in re.findall(r"\b[A-Z]\d+\b", text)]
        cited += [f"\n{number}. **" for number in re.findall(r"assumptions? (\d+)", text)]
        assert cited and all(each in CONTRACT for each in cited), name


def test_each_exemption_is_used():
    source = "".join(path.read_text(encoding="utf-8") for folder in FOLDERS for path in (ROOT / folder).rglob("*.py"))

    assert set(re.findall(r"Exemption\.(\w+)\.covers", source)) == Exemption.__members__.keys()
