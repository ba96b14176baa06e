"""A witness never loads the leader's code, for which a board may lack the memory."""

import sys

import pytest

from raft.membership import Configuration
from raft.node import Node
from raft.ready import Restored


def test_only_a_full_member_imports_the_leader_at_start(monkeypatch):
    monkeypatch.delattr("raft.leader", raising=False)
    monkeypatch.setitem(sys.modules, "raft.leader", None)

    Node("w", None, restored=Restored(is_witness=True))
    Node("w", Configuration(("a", "w"), witnesses=("w",)))
    with pytest.raises(ImportError):
        Node("a", None)
