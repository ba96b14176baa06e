"""Planted bugs in the values of jobs that pass between releases (contract Q3)."""

from .mutation import in_package


def _bug(name, file, before, after):
    return in_package("quorate/typed", f"payloads: {name}", file, before, after, "tests/workers/test_payloads.py")


PAYLOADS = (
    _bug("a renamed field gets its default", "payloads", "if self._unknown and self._missing:", "if False:"),
    _bug("a new field is taken for a rename", "payloads", "_unknown and self._missing", "_unknown or self._missing"),
    _bug("a moved field gets its default", "payloads", "self._unknown.update(", "self._unknown = set("),
    _bug("a renamed key is dropped", "records", "is dict and encoding.on_record is not None:", "is dict and False:"),
    _bug("an omitted field is taken for a rename", "payloads", "is_complete=True", "is_complete=False"),
)
