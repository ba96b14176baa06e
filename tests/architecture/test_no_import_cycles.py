"""Modules do not import each other in a cycle. Imports for annotations and inside functions count too."""

import sys
from graphlib import TopologicalSorter

import grimp

from tests.support import installed

ALGORITHM = ("quorate.raft", "quorate.raft.events", "quorate.raft.members")
NODE = "quorate.raft.node"


def test_only_the_node_and_its_roles_form_a_cycle(tmp_path, monkeypatch):
    installed.build(tmp_path)
    with monkeypatch.context() as patch:
        patch.syspath_prepend(tmp_path)
        patch.delitem(sys.modules, "quorate")  # or grimp would read the checkout's folder
        graph = grimp.build_graph("quorate", cache_dir=None)
    # Type checkers find the exceptions in the package's stub, which is not this module.
    graph.remove_import(importer="quorate.errors", imported="quorate")
    # The node owns its roles and their parts, and each of them acts on the node.
    core = graph.find_upstream_modules(NODE) & graph.find_downstream_modules(NODE)

    assert core
    assert [module for module in core if module.rpartition(".")[0] not in ALGORITHM] == []
    imports = {module: graph.find_modules_directly_imported_by(module) for module in graph.modules - core}
    TopologicalSorter(imports).prepare()  # raises CycleError, which lists the cycle
