"""The files that a board needs: those of `micro/`, and all that they import. `package.json` lists them for `mip`.

`python -m tests.micro.packages` writes that list anew.
"""

import ast
import json
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[2]
LIST = CHECKOUT / "package.json"
NOT_FOR_BOARDS = {"micro/build.py", "micro/manifest.py"}  # they run on the computer that builds


def listed():
    """The files that `package.json` lists, as (place on the board, address)."""
    return [tuple(entry) for entry in json.loads(LIST.read_text(encoding="utf-8"))["urls"]]


def needed(checkout=CHECKOUT):
    """Every file that a board needs, sorted."""
    found = set()
    waiting = {file.relative_to(checkout).as_posix() for file in (checkout / "micro").glob("*.py")} - NOT_FOR_BOARDS
    while waiting:
        file = waiting.pop()
        found.add(file)
        waiting |= imported(file, checkout) - found
    return sorted(found)


def imported(file, checkout=CHECKOUT):
    """The files of the checkout that one file imports, wherever in its text, and the packages around them."""
    names = set()
    for node in imports(ast.parse((checkout / file).read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            names |= {alias.name for alias in node.names}
        else:
            package = Path(file).parts[: -node.level] if node.level else ()
            module = ".".join([*package, *([node.module] if node.module else [])])
            names |= {module} | {f"{module}.{alias.name}" for alias in node.names}
    return {found for name in names for found in files_of(name, checkout)}


def imports(tree):
    """The imports of a program, except for those that only type checkers see."""
    for node in ast.iter_child_nodes(tree):
        if isinstance(node, (ast.Import, ast.ImportFrom)):
            yield node
        elif not (isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING"):
            yield from imports(node)


def files_of(name, checkout):
    """The file of a module of the checkout, with the packages that Python imports before it."""
    parts = name.split(".")
    for length in range(1, len(parts) + 1):
        place = "/".join(parts[:length])
        for file in (f"{place}/__init__.py", f"{place}.py"):
            if (checkout / file).is_file():
                yield file


def main():
    package = json.loads(LIST.read_text(encoding="utf-8"))
    rows = ",\n".join(f"    {json.dumps([file, file])}" for file in needed())
    head = json.dumps({"version": package["version"]})[1:-1]
    LIST.write_text(f'{{\n  {head},\n  "deps": [],\n  "urls": [\n{rows}\n  ]\n}}\n', encoding="utf-8")


if __name__ == "__main__":
    main()
