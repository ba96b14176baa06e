"""Every code block of every page does what its page says."""

import pytest

from tests.docs.pages import CHECKOUT, RUN, Block, blocks, missing, run
from tests.gateway.programs import require_programs

ONE = "quorate serve --name n1 --data-dir d1 --peers n1=127.0.0.1:7101 2> n1.log &\n"
CLUSTER = {"clients.md": ONE, "command-line.md": ONE, "metrics.md": ONE, "recipes.md": ONE}
"""Pages that assume a running cluster, and the command that starts one."""

PLUGIN = "export PYTEST_PLUGINS=quorate.transport_sim.pytest_plugin\n"

EMBEDDED = dict.fromkeys(
    (
        "README.md",
        "clients-reference.md",
        "deploy.md",
        "guests.md",
        "jobs-reference.md",
        "jobs.md",
        "leader-work.md",
        "local-reads.md",
        "member-reference.md",
        "member.md",
        "rate-limits.md",
        "scaling.md",
        "simulate.md",
        "typed-commands.md",
        "upgrade-machine.md",
        "web.md",
        "workers.md",
    ),
    "unset QUORATE_LISTEN QUORATE_CLIENT_LISTEN QUORATE_HTTP\n" + PLUGIN,
)
"""Pages with embedded members, which must not inherit the addresses that stand in for a daemon's defaults."""

AS_INSTALLED = dict.fromkeys(("index.md", "tutorial.md"), "unset ${!QUORATE_@}\n" + PLUGIN)
"""Pages that run with the default settings, and with the pytest plugin that an installation registers."""

OTHERS = {
    "README.md": ("console",),
    "trace.md": ("",),
    "maelstrom.md": ("console",),
    "boards.md": (*RUN, "console"),
    "boards-operation.md": (*RUN, "console"),
    "bucket.md": ("console", "json"),
    "containers.md": ("console",),
    "deploy.md": ("console", "dockerfile", "systemd", "yaml"),
    "django.md": ("python", "sh", "text"),
    "kubernetes.md": ("console", "yaml"),
    "kubernetes-apps.md": ("console", "yaml", "dockerfile"),
    "aws.md": ("console", "hcl"),
}
"""Blocks that have tests of their own, by their language: formats, protocols, boards, containers and clouds."""

PAGES = sorted([*CHECKOUT.glob("*.md"), *(CHECKOUT / "docs").rglob("*.md"), *(CHECKOUT / "examples").glob("*.md")])


def blocks_of(path):
    """The blocks of a page that are to be run."""
    found = blocks(path.read_text(encoding="utf-8"))
    return [block for block in found if block.language not in OTHERS.get(path.name, ())]


@pytest.mark.parametrize("path", [path for path in PAGES if blocks_of(path)], ids=lambda path: path.name)
def test_documented_code_blocks_run_as_written(path, tmp_path):
    page = blocks_of(path)
    assert [block for block in page if block.language not in RUN] == []
    if any(block.language in ("js", "ts") for block in page):
        require_programs()

    printed = run(page, tmp_path, (CLUSTER | EMBEDDED | AS_INSTALLED).get(path.name, ""))

    for number, block in enumerate(page):
        if block.language == "text":
            assert missing(block.text, printed[number - 1]) is None, f"line {block.line}: {printed[number - 1]}"


def test_failing_block_is_reported_with_its_line(tmp_path):
    page = [Block("sh", "echo fine\n", 3), Block("python", "print('so far')\nraise SystemExit(7)\n", 8)]

    with pytest.raises(AssertionError, match=r"(?s)the block at line 8 ended with exit code 7.*so far"):
        run(page, tmp_path)


def test_unexpected_output_is_detected():
    assert missing("one … three\nfour", "zero\none  two three\nfour\n") is None
    assert missing("four\none", "one\nfour\n") == "one"
