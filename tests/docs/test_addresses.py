"""Every address in the manual that an alert, an error, a help text or the chart prints resolves, also for 0.4.0."""

import re
from pathlib import Path

import pytest

from tests.architecture.sources import shipped
from tests.docs.markdown import anchors, slug
from tests.support.daemons import CHECKOUT

LIST = Path(__file__).with_name("addresses.txt")
LISTED = {line for line in LIST.read_text(encoding="utf-8").splitlines() if not line.startswith("#")}
ADDRESS = re.compile(r'(?:(?:"([A-Z][\w ,\'-]*)"|[Ss]ee ([A-Z][\w ]*)) in )?`?docs/([\w-]+\.md(?:#[\w-]+)?)')
CONTINUED_STRING = re.compile(r"""["']\n\s*f?["']""")
DEPLOYMENT_SUFFIXES = (".py", ".tf", ".tftpl", ".tpl", ".txt", ".json", ".yaml", ".yml")


def addresses_in(source):
    """The addresses that a file mentions, in the form of the list."""
    source = source.replace("${local.runbook}", "docs/runbook.md")  # in the CloudWatch alarms
    text = " ".join(CONTINUED_STRING.sub("", source).split())
    return {f"{page} {quoted or bare}".strip() for quoted, bare, page in ADDRESS.findall(text)}


def resolves(address):
    """Whether the page exists, with the anchor or heading."""
    location, _, heading = address.partition(" ")
    name, _, anchor = location.partition("#")
    page = CHECKOUT / "docs" / name
    anchor = anchor or slug(heading)
    return page.exists() and (not anchor or anchor in anchors(page))


def test_addresses_of_the_last_release_resolve():
    assert sorted(address for address in LISTED if not resolves(address)) == []


def test_addresses_in_the_product_resolve():
    deployment = [
        file
        for file in (CHECKOUT / "ops").rglob("*")
        if file.suffix in DEPLOYMENT_SUFFIXES and not any(part[0] == "." for part in file.relative_to(CHECKOUT).parts)
    ]
    found = set().union(*(addresses_in(file.read_text(encoding="utf-8")) for file in [*shipped(), *deployment]))

    assert {"runbook.md#no-leader", "runbook.md Diverged replicas", "kubernetes.md#connect"} <= found
    assert sorted(address for address in found if not resolves(address)) == []


@pytest.mark.parametrize("address", ["gone.md", "runbook.md#gone", "runbook.md Gone"])
def test_broken_address_is_detected(address):
    assert not resolves(address)
