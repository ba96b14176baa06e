"""Draw mechanical mutants of `raft/` at random, to find what the simulator and the tests overlook.

    python -m tests.mutations.mutants 7                           hunt draw 7 with seeds 0 to 39
    python -m tests.mutations.mutants 7 12 31 --tests tests/raft  hunt two of its mutants with fast tests

A mutant has a flipped comparison, a dropped statement or a dropped condition. Unlike a planted bug, it counts as caught
by any failure, a crash or an endless run included. A draw depends on its seed and on the source.
"""

import argparse
import ast
import copy
import os
import random
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tests.mutations.forks import run_module
from tests.mutations.mutation import Mutation
from tests.mutations.run import PYTEST, ROOT, apply, ask_hunter, first_failed

SEEDS = list(range(40))
TESTS_TIMEOUT_S = 900
PAIRS = (ast.Lt, ast.GtE), (ast.Gt, ast.LtE), (ast.Eq, ast.NotEq), (ast.Is, ast.IsNot), (ast.In, ast.NotIn)
FLIPPED = dict(PAIRS) | {second: first for first, second in PAIRS}
DROPPABLE = ast.Assign, ast.AugAssign, ast.Break, ast.Continue, ast.Delete, ast.Expr, ast.Raise, ast.Return


def _nodes(node, is_in_function=False):
    """Yield the code of functions. Assertions are checks themselves, and formatted strings only word messages."""
    if isinstance(node, ast.Assert | ast.JoinedStr):
        return
    if is_in_function:
        yield node
    for child in ast.iter_child_nodes(node):
        yield from _nodes(child, is_in_function or isinstance(node, ast.FunctionDef))


def _replacements(node):
    if isinstance(node, ast.Compare):
        for index, operator in enumerate(node.ops):
            flipped = copy.deepcopy(node)
            flipped.ops[index] = FLIPPED[type(operator)]()
            yield f"({ast.unparse(flipped)})"
    elif isinstance(node, ast.BoolOp):
        for dropped in node.values:
            yield f"({ast.unparse(ast.BoolOp(node.op, [each for each in node.values if each is not dropped]))})"
    elif isinstance(node, DROPPABLE) and not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
        yield "pass"


def sites(source):
    """Return every (node, replacement) of a module."""
    return [(node, text) for node in _nodes(ast.parse(source)) for text in _replacements(node)]


def mutant(file, source, node, text):
    """Return the mutation that replaces a node."""
    lines = source.encode().splitlines(keepends=True)  # columns count bytes
    head = b"".join(lines[: node.lineno - 1]) + lines[node.lineno - 1][: node.col_offset]
    tail = lines[node.end_lineno - 1][node.end_col_offset :] + b"".join(lines[node.end_lineno :])
    name = f"{file}:{node.lineno}: {ast.unparse(node)} -> {text}"
    return Mutation(name, ((file, source, head.decode() + text + tail.decode()),))


def draw(seed, count):
    """Return mutants, of which each is equally likely."""
    sources = {path.relative_to(ROOT).as_posix(): path.read_text() for path in sorted(ROOT.glob("raft/**/*.py"))}
    population = [(file, source, *site) for file, source in sources.items() for site in sites(source)]
    return [mutant(*each) for each in random.Random(seed).sample(population, count)]


def by_seeds(seeds, mutation):
    """Return how the first failing seed fails; "" if none does."""
    return ask_hunter("first_failure", mutation.edits, seeds)


def by_tests(paths, mutation):
    """Return the first fast test that fails; "" if none does."""
    with tempfile.TemporaryDirectory() as folder:
        apply(mutation, Path(folder), shared=True)
        try:
            ran = run_module(folder, "pytest", [*PYTEST, "--tier=fast", *paths], TESTS_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            return "the tests do not end"
    return (first_failed(ran) or f"pytest exits with {ran.returncode}: {ran.stderr}") if ran.returncode else ""


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("seed", type=int, help="the seed of the draw")
    parser.add_argument("numbers", type=int, nargs="*", help="only these mutants of the draw")
    parser.add_argument("--count", type=int, default=100, help="how many mutants to draw (default 100)")
    parser.add_argument("--tests", nargs="+", metavar="PATH", help="run these fast tests instead of the seeds")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="how many processes to run at once")
    options = parser.parse_args()
    hunt = partial(by_tests, options.tests) if options.tests else partial(by_seeds, SEEDS)
    if failure := hunt(Mutation("none", ())):
        sys.exit(f"The source fails without a mutant, so fix that first: {failure}")
    drawn = enumerate(draw(options.seed, options.count))
    chosen = {number: each for number, each in drawn if number in options.numbers or not options.numbers}
    caught = 0
    with ThreadPoolExecutor(options.jobs) as pool:
        for number, failure in zip(chosen, pool.map(hunt, chosen.values()), strict=True):
            caught += bool(failure)
            print(f"{number:3} {chosen[number].name}\n      {failure[:140] or 'survives'}", flush=True)
    print(f"Caught {caught} of {len(chosen)}.")


if __name__ == "__main__":
    main()
