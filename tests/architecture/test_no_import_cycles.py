"""Modules do not import each other in a cycle. Imports for annotations and inside functions count too."""

from graphlib import TopologicalSorter

import grimp

from quorate.cli.main import PACKAGES

ALGORITHM = ("raft", "raft.events", "raft.members")


def test_only_the_node_and_its_roles_form_a_cycle():
    graph = grimp.build_graph(*PACKAGES, cache_dir=None)
    # Type checkers find the exceptions in the package's stub, which is not this module.
    graph.remove_import(importer="quorate.errors", imported="quorate")
    # The node owns its roles and their parts, and each of them acts on the node.
    core = graph.find_upstream_modules("raft.node") & graph.find_downstream_modules("raft.node")

    assert [module for module in core if module.rpartition(".")[0] not in ALGORITHM] == []
    imports = {module: graph.find_modules_directly_imported_by(module) for module in graph.modules - core}
    TopologicalSorter(imports).prepare()  # raises CycleError, which lists the cycle
