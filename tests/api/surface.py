"""Describes the documented API of the Quorate in the working directory, as `tests/golden/api/` records it.

Run `python - < tests/api/surface.py` in the checkout of a release. It prints one line for each name, attribute and
method. Parameters are listed in order; `=` marks those with a default.
"""

import inspect
from importlib import import_module

EXPORTING = ("quorate", "quorate.errors", "quorate.events", "quorate.testing", "quorate.django", "quorate.limits")
IN_GUIDES = [("quorate.cli.main", "main"), ("quorate.raft.quorum", "majority")]
# What mkdocs.yml and docs/api/ leave out of the reference.
HIDDEN = {"check_thread", "in_background", "run_here", "ended", "taken"}
ONLY = {"Simulation": {"run", "decisions"}, "Metrics": {"text"}}
PREFIXES = {inspect.Parameter.VAR_POSITIONAL: "*", inspect.Parameter.VAR_KEYWORD: "**"}


def parameters(function):
    if inspect.isclass(function) and inspect.isfunction(function.__init__):
        return parameters(function.__init__)[1:]  # rather than those of a `__new__` that passes them on
    try:
        found = inspect.signature(function).parameters.values()
    except ValueError:  # inherited from a built-in class
        return []
    words = []
    for parameter in found:
        if parameter.kind is parameter.KEYWORD_ONLY and not any(word.startswith("*") for word in words):
            words.append("*")
        name = PREFIXES.get(parameter.kind) or parameter.name
        if parameter.kind is parameter.POSITIONAL_ONLY:
            name = "_"
        words.append(name + "=" * (parameter.default is not parameter.empty))
    return words


def members(kind):
    """Return the documented attributes of a class, without those that it inherits from other libraries."""
    if issubclass(kind, BaseException):
        return []
    ours = [base for base in kind.__mro__ if base.__module__.partition(".")[0] == "quorate"]
    public = {name for base in ours for name in vars(base) if not name.startswith("_")}
    return sorted(ONLY.get(kind.__name__, public - HIDDEN))


def lines():
    exported = [(module, name) for module in EXPORTING for name in sorted(import_module(module).__all__)]
    seen = set()
    for module, name in [*exported, *IN_GUIDES]:
        value, path = getattr(import_module(module), name), f"{module}:{name}"
        if not callable(value) or value in seen:
            yield path
            continue
        seen.add(value)
        yield " ".join([path, *parameters(value)])
        for member in members(value) if inspect.isclass(value) else ():
            method = getattr(value, member)
            is_method = inspect.isroutine(method) and callable(method)  # a `cached_property` is a routine too
            yield " ".join([f"{path}.{member}", *(parameters(method) if is_method else ())])


if __name__ == "__main__":
    print(*lines(), sep="\n")
