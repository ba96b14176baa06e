"""On a Cortex-M, the core has the same effects as on CPython. See tests/micropython/test_digest.py."""

import pytest

from tests.firmware import build
from tests.firmware.emulator import KB, Network
from tests.micropython.scenarios.clusters import CLUSTERS, recorded, text

REPLAY = "tests/micropython/replay.py"
MAIN = b"import replay\nreplay.main('scenario.txt')\n"


@pytest.fixture(scope="module")
def core():
    """The core as it is built for boards, plus the events and the names that the replay needs."""
    folder = build.modules([REPLAY], tracing=True)
    return {**build.library(folder), "replay.py": (build.CHECKOUT / REPLAY).read_bytes()}


@pytest.mark.parametrize("name", CLUSTERS)
def test_firmware_reproduces_the_recorded_digest(name, core):
    files = {**core, "main.py": MAIN, "scenario.txt": text(name).encode()}

    with Network() as network:
        board = network.add(build.firmware(), files, 960 * KB, stack_bytes=32 * KB, flash_bytes=4096 * KB)
        board.power_on()
        network.run(1)

    assert board.console == f"{recorded()[name].digest} {recorded()[name].effects}\n"
