"""Each parser accepts or rejects any input in bounded steps and memory. The inputs are deterministic."""

import importlib
import random
import tracemalloc
from pathlib import Path

import pytest

from tests.support.steps import steps_of

pytestmark = pytest.mark.contract("A6")

FILES = Path(__file__).parent.glob("[a-z]*.py")
TARGETS = sorted(file.stem for file in FILES if "\ndef parse(" in file.read_text(encoding="utf-8"))
MUTATIONS = 240  # of all samples
MEMORY_BYTES = 16 << 20
NUMBERS = (0, 1, 2**15, 2**16 - 1, 2**20, 2**31 - 1, 2**31, 2**32 - 1, 2**63, 2**64 - 1)


def mutated(sample, random):
    """The sample with one to four changes."""
    data = bytearray(sample)
    for _ in range(random.choice((1, 1, 2, 4))):
        at = random.randrange(len(data) + 1)
        match random.randrange(7):
            case 0:
                data[at : at + 1] = bytes([random.randrange(256)])
            case 1:
                size = random.choice((1, 2, 4, 8))
                number = random.choice(NUMBERS) + random.choice((-1, 0, 1))
                data[at : at + size] = (number % (1 << 8 * size)).to_bytes(size, random.choice(("little", "big")))
            case 2:
                del data[at:]
            case 3:
                del data[at : at + random.randrange(1, 40)]
            case 4:
                begin = random.randrange(len(data) + 1)
                data[at:at] = data[begin : begin + random.randrange(1, 80)] * random.choice((1, 1, 100))
            case 5:
                data[at:at] = random.choice((b"\0", b"9", b"[", b"{", b'"', b".", b"\n", b"\x1b", b":")) * 1_000
            case 6:
                data[at : at + 1] = bytes([data[at - 1] ^ 1 << random.randrange(8)]) if data else b"\0"
    return bytes(data)


@pytest.mark.parametrize("name", TARGETS)
@pytest.mark.long
def test_parser_accepts_or_rejects_mutated_input_within_bounds(name):
    target = importlib.import_module(f"tests.fuzz.{name}")
    chance = random.Random(name)
    samples = target.samples()
    assert all(target.parse(sample) for sample in samples)
    tracemalloc.start()
    try:
        for sample in samples:
            for _ in range(MUTATIONS // len(samples)):
                data = mutated(sample, chance)
                tracemalloc.reset_peak()
                before = tracemalloc.get_traced_memory()[0]
                try:
                    steps_of(target.parse, data)
                    assert tracemalloc.get_traced_memory()[1] - before < MEMORY_BYTES
                except BaseException as error:
                    error.add_note(f"given {data[:2_000]!r}")
                    raise
    finally:
        tracemalloc.stop()
