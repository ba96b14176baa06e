"""A board with 32-bit floats encodes values as CPython does."""

from quorate.micro.values import encode
from tests.firmware import build
from tests.firmware.emulator import KB, Network
from tests.micro.values import SAMPLE

MAIN = f"""
from micro.values import decode, encode
value = {SAMPLE}
print(1 + 1e-10 == 1, encode(value).hex(), decode(encode(value)) == value)
print(decode({encode(21.123456789)!r}), all(decode(encode(n / 10)) == n / 10 for n in range(-300, 1000)))
"""


def test_board_with_32_bit_floats_writes_the_same_bytes():
    sources = ("raft/__init__.py", "micro/__init__.py", "micro/values.py")
    files = {f"lib/{name}": (build.CHECKOUT / name).read_bytes() for name in sources}

    with Network() as network:
        board = network.add(build.firmware(), {**files, "main.py": MAIN.encode()}, 180 * KB)
        board.power_on()
        network.run(1)

    assert board.console.split() == ["True", encode(eval(SAMPLE)).hex(), "True", "21.12346", "True"]
