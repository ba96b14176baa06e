"""A seed gives the same trace on Linux and on Windows, byte for byte."""

import sys
from pathlib import Path

import pytest

from tests.support import timeouts
from tests.support.daemons import CHECKOUT
from tests.windows import traces
from tests.windows.wine import WITHIN_S


@pytest.mark.contract("W3")
def test_seed_gives_the_same_trace_on_both_systems(wine, tmp_path):
    version = wine.python("-c", "import sys; print(sys.implementation.cache_tag)").strip()
    if version != sys.implementation.cache_tag:
        pytest.skip(f"needs {version}, as on Windows: traces hold hashes of a typed machine's bytecode")
    source = Path(traces.__file__).read_bytes()
    (wine.folder / "traces.py").write_bytes(source.replace(b"\n", b"\r\n"))  # as Git checks it out there
    wine.python("traces.py", "recorded", 1)
    done = timeouts.run([sys.executable, "-m", traces.__name__, tmp_path / "recorded", "1"], WITHIN_S, None, CHECKOUT)
    assert done.returncode == 0, done.stderr

    for kind in traces.KINDS:
        name = f"recorded/{kind.__name__}-0.ndjson"
        on_linux = (tmp_path / name).read_bytes().split(b"\n")
        on_windows = (wine.folder / name).read_bytes().split(b"\n")
        for expected, found in zip(on_linux, on_windows, strict=True):
            assert found == expected, name
