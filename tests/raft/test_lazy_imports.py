"""A witness never loads the leader's code, for which a board may lack the memory."""

import sys

import pytest

from quorate.raft.membership import Configuration
from quorate.raft.node import Node
from quorate.raft.ready import Restored


def test_only_a_full_member_imports_the_leader_at_start(monkeypatch):
    monkeypatch.delattr("quorate.raft.leader", raising=False)
    monkeypatch.setitem(sys.modules, "quorate.raft.leader", None)

    Node("w", None, restored=Restored(is_witness=True))
    Node("w", Configuration(("a", "w"), witnesses=("w",)))
    with pytest.raises(ImportError):
        Node("a", None)
