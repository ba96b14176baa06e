"""Links resolve, every page is reachable from the README, and the pages agree with the source tree."""

import re

import pytest

from tests.docs.markdown import anchors, text_of
from tests.docs.pages import CHECKOUT, blocks

README = CHECKOUT / "README.md"
PAGES = sorted([*CHECKOUT.glob("*.md"), *(CHECKOUT / "docs").rglob("*.md"), *(CHECKOUT / "examples").glob("*.md")])
LINK = re.compile(r"\[([^\]]*)\]\(([^)\s]+)\)")
FOR_CONTRIBUTORS = ("CONTRIBUTING.md", "architecture.md", "contract.md", "trace.md", "maelstrom.md", "benchmark.md")
PATH = re.compile(r"`((?:raft|actors|transport_\w+|quorate|bench|tests|docs)/[\w./-]*)`")
PROMISE = re.compile(r"\b(?!S3\b)[SERNMLDCAPB]\d{1,2}\b|[(\[]S3[,)\]]")  # without brackets, S3 is the object store


def links(page):
    """(label, target, anchor) of each link to a file."""
    for label, address in LINK.findall(text_of(page)):
        if not address.startswith(("http://", "https://")):
            path, _, anchor = address.partition("#")
            yield label, (page.parent / path).resolve() if path else page, anchor


def test_links_resolve():
    broken = [
        f"{page.name}: [{label}] leads to {target}#{anchor}"
        for page in PAGES
        for label, target, anchor in links(page)
        if not target.exists() or (anchor and anchor not in anchors(target))
    ]
    assert broken == []


def test_architecture_page_links_each_name_to_its_definition():
    for label, target, _ in links(CHECKOUT / "docs" / "architecture.md"):
        if target.suffix == ".py" and re.fullmatch(r"`\w+`", label):
            assert re.search(rf"\b(class|def) {label[1:-1]}\b", target.read_text(encoding="utf-8")), label


def test_paths_named_in_pages_exist():
    named = [(page.name, path) for page in PAGES for path in PATH.findall(text_of(page))]
    assert [(page, path) for page, path in named if not (CHECKOUT / path).exists()] == []


@pytest.mark.parametrize(("package", "pattern"), [("raft", "**/*.py"), ("actors", "*.py"), ("bench", "*.py")])
def test_package_readme_lists_every_module(package, pattern):
    listed = re.findall(r"`(\w+\.py)`", text_of(CHECKOUT / package / "README.md"))
    modules = {file.name for file in (CHECKOUT / package).glob(pattern)}
    assert modules - {"__init__.py", *listed} == set()


def test_every_page_is_reachable_from_the_readme():
    found, new = set(), {README}
    while new:
        page = new.pop()
        found.add(page)
        new |= {target for _, target, _ in links(page) if target.suffix == ".md"} - found
    assert set(PAGES) - found == set()


def test_index_lists_every_page_of_the_manual():
    index = CHECKOUT / "docs" / "index.md"
    assert set(index.parent.glob("*.md")) - {target for _, target, _ in links(index)} == {index}


def test_aws_page_sets_only_variables_that_exist():
    """Its commands need an account, so no test can type them."""
    page = blocks((CHECKOUT / "docs" / "aws.md").read_text(encoding="utf-8"))
    named = {block.text.partition(" = ")[0] for block in page if block.language == "hcl"}
    variables = (CHECKOUT / "ops" / "terraform" / "variables.tf").read_text(encoding="utf-8")

    assert named
    assert named <= set(re.findall(r'^variable "(\w+)"', variables, re.MULTILINE))


def test_user_pages_do_not_cite_contract_numbers():
    for_users = [page for page in PAGES if page.parent.name != "adr" and page.name not in FOR_CONTRIBUTORS]
    assert [(page.name, id) for page in for_users for id in PROMISE.findall(text_of(page))] == []


def test_no_page_installs_quorate_from_a_package_index():
    """The name `quorate` belongs to somebody else there."""
    install = re.compile(r"(pip|uv|pipx) (add|install)( -\S+)* quorate")
    assert [page.name for page in PAGES if install.search(page.read_text(encoding="utf-8"))] == []


def test_troubleshooting_quotes_real_messages():
    section = (CHECKOUT / "docs" / "runbook.md").read_text(encoding="utf-8").split("## Troubleshooting")[1]
    seen = [row.split(" | ")[1] for row in section.splitlines() if row.startswith("| ") and " | " in row]
    quoted = {text for cell in seen for text in re.findall(r"`([a-z][a-z ]* [a-z ]+)`", cell)}
    folders = ("quorate", "raft", "actors", "transport_zmq")
    source = "\n".join(
        file.read_text(encoding="utf-8") for folder in folders for file in (CHECKOUT / folder).rglob("*.py")
    )

    assert len(quoted) > 8
    assert {text for text in quoted if text not in source and text != "quorate status"} == set()
