"""The files in `ops/` are valid, and the runbook they link to refers only to things that exist."""

import re
import subprocess

import pytest

from quorate.actors.metrics.catalogue import METRICS, PREFIX
from quorate.transport_zmq.refusal import REASONS
from tests.docs.markdown import anchors
from tests.docs.pages import CHECKOUT
from tests.helm.chart import CHART
from tests.ops.dashboard import FILE, ROWS, dashboard
from tests.ops.prometheus import RULES, promtool

RUNBOOK = CHECKOUT / "docs" / "runbook.md"
CHART_RULES = CHART / "templates" / "_alerts.tpl"


def test_alerts_fire_when_they_should():
    assert "SUCCESS" in promtool("test", "rules", CHECKOUT / "tests" / "ops" / "rules.yml")


def test_example_configuration_is_valid():
    assert "SUCCESS: 1 rule files found" in promtool("check", "config", RULES.with_name("prometheus.yml"))


def test_each_alert_has_a_runbook_section():
    rules = RULES.read_text(encoding="utf-8") + CHART_RULES.read_text(encoding="utf-8")
    named = re.findall(r"- alert: (\w+)", rules)
    sections = re.findall(r"runbook_url: docs/runbook.md#(\S+)", rules)
    listed = re.findall(r"^\| `(\w+)` \| \[.*\]\(#(\S+)\) \|", RUNBOOK.read_text(encoding="utf-8"), re.MULTILINE)
    assert sorted(listed) == sorted(zip(named, sections, strict=True))
    assert {*sections} <= anchors(RUNBOOK)


def test_each_runbook_section_has_kubectl_commands():
    sections = RUNBOOK.read_text(encoding="utf-8").split("\n## ")[1:]
    assert [section.splitlines()[0] for section in sections if "`kubectl " not in section] == []


def test_runbook_refers_only_to_existing_panels_and_reasons():
    text = RUNBOOK.read_text(encoding="utf-8")
    titles = [panel.title for panels in ROWS.values() for panel in panels]
    panels = re.findall(r"(?<!\*)\*([^*\n]+)\*(?!\*)", text)
    assert [name for name in panels if name != "italics" and not any(title.startswith(name) for title in titles)] == []
    reasons = re.findall(r"^\| (`.*`) \| [A-Z]", text, re.MULTILINE)
    assert {reason for line in reasons for reason in re.findall(r"`([^`]+)`", line)} <= {*REASONS}


def test_rules_use_only_existing_metrics():
    named = re.findall(rf"\b{PREFIX}(\w+)", RULES.read_text(encoding="utf-8"))
    assert {name.removesuffix("_bucket") for name in named} <= METRICS.keys()


@pytest.mark.parametrize(
    ("folder", "name", "original"), [("grafana", "dashboards/quorate.json", FILE), ("prometheus", RULES.name, RULES)]
)
def test_folders_in_ops_link_into_the_chart_and_copy_as_real_files(folder, name, original, tmp_path):
    assert (CHECKOUT / "ops" / folder / name).samefile(original)
    subprocess.run(["cp", "-R", *(CHECKOUT / "ops" / folder).iterdir(), tmp_path], check=True)
    assert (tmp_path / name).read_bytes() == original.read_bytes()


def test_chart_contains_no_symbolic_links():
    """Helm warns about each one, and a copy of the chart would lose its target."""
    assert [path for path in CHART.rglob("*") if path.is_symlink()] == []


def test_the_dashboard_is_up_to_date():
    assert FILE.read_text(encoding="utf-8") == dashboard(), "write it anew: python -m tests.ops.dashboard"
