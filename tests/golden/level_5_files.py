"""Reads the golden files of feature level 5."""

from pathlib import Path

FOLDER = Path(__file__).parent / "level_5"


def golden(name):
    return [bytes.fromhex(line) for line in (FOLDER / name).read_text(encoding="ascii").splitlines()]
