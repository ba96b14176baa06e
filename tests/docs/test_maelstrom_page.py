"""The transcript on the Maelstrom page matches a real node's output."""

import json

from tests.docs.pages import CHECKOUT, blocks
from tests.support.daemons import quorate


def test_documented_transcript_matches_node_output(tmp_path):
    page = blocks((CHECKOUT / "docs" / "maelstrom.md").read_text(encoding="utf-8"))
    (shown,) = [block.text for block in page if block.language == "console"]
    command, *lines = shown.splitlines()
    assert command == "$ quorate serve --maelstrom"

    node = quorate("serve", "--maelstrom", folder=tmp_path, stdin=-1, stdout=-1, stderr=-3)
    try:
        for line in lines:
            if json.loads(line)["src"] == "c1":
                node.stdin.write(line + "\n")
                node.stdin.flush()
            else:
                assert json.loads(node.stdout.readline()) == json.loads(line)
    finally:
        node.kill()
        node.communicate()
