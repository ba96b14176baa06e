"""A service with an embedded member and a schedule, for 0.3.0 and later. It takes the arguments of `quorate serve`.

With `--machine`, it has the catalog, and runs the workload too.
"""

import os
import sys
from contextlib import nullcontext

from catalog import Catalog
from journal import note
from workload import Workload, wait_for_sigterm

from quorate import Member

TICKS_PER_S = 4

options = dict(zip(sys.argv[2::2], sys.argv[3::2], strict=True))
is_typed = options.pop("--machine", None) is not None
for option, value in options.items():
    os.environ["QUORATE_" + option.removeprefix("--").replace("-", "_").upper()] = value
member = Member(Catalog if is_typed else None, wait_ready=False)


@member.every(1 / TICKS_PER_S, missed="all")
def count(tick):
    note("ticked", round(TICKS_PER_S * tick.at.timestamp()))


with member, Workload(member, member.calls) if is_typed else nullcontext():
    wait_for_sigterm()
