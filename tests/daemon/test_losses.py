"""An eviction budget that is too small, as an operator sees it."""

import re

from quorate import Client
from tests.support.daemons import bootstrapper, ready
from tests.support.evictions import RESULT, lose_results
from tests.support.shell import Shell
from tests.support.waiting import T, until


def test_log_and_status_show_losses_and_the_remedy_ends_them(tmp_path, closing):
    daemon = ready(closing(bootstrapper(tmp_path).start()))
    shell = Shell("--endpoints", daemon.client_address, "--timeout", str(T))
    client = closing(Client(daemon.client_address))

    lose_results(client, 1)

    remedy = until(lambda: re.search(r"too small for the group tasks .* `quorate (.*) SIZE`", daemon.logged))
    assert "of the shared 16.0 KiB, evictions: 1, task results evicted: 1\n" in shell("status")

    shell(*remedy[1].split(), "1MiB")
    for group in "tasks", "[bold]", "\x1b[2J", "limits":
        client.put(f"quorate/evictable/{group}/new", RESULT, timeout=T)

    assert re.findall(r"^group (.*): [\d.]+ KiB of (.*)", shell("status"), re.MULTILINE) == [
        ("[bold]", "the shared 1.0 MiB, evictions: 0"),
        ("limits", "its own 1.0 MiB, evictions: 0"),
        ("tasks", "the shared 1.0 MiB, evictions: 1, task results evicted: 1"),
        ("/others", "the shared 1.0 MiB, evictions: 0"),
    ]
