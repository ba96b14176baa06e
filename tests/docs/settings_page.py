"""Writes docs/settings.md from the options, settings and limits in the code: `python -m tests.docs.settings_page`."""

import re

from quorate.raft.config import Config
from quorate.raft.machines import kv_commands, kv_history, kv_leases, kv_ranges, kv_transactions
from quorate.raft.membership import MAX_ADDRESS_LENGTH, MAX_ID_LENGTH, MAX_MEMBERS
from quorate.raft.storage.log import SEGMENT_BYTES
from quorate.runtime.options import OPTIONS, Unreadable
from quorate.transport_zmq.wire.limits import ClientLimits
from tests.docs.pages import CHECKOUT

PAGE = CHECKOUT / "docs" / "settings.md"

HEAD = """\
# Settings and limits

<!-- Written by `python -m tests.docs.settings_page` from the code. Change the texts there. -->

## Settings of `quorate serve`

Every setting can be a flag (`--data-dir`), an environment variable (`QUORATE_DATA_DIR`) or a line (`data-dir`) in
the file passed to `--config`. A flag overrides a variable, which overrides the file.
`quorate config show`, with the same flags, prints the effective settings and where each comes from. Unknown keys in the
file and out-of-range values are rejected. The file may be at most 64 KiB. Like key files and allow-lists, it must be
UTF-8, and may have a byte-order mark and Windows line endings.

Relative paths, including those in the file, are resolved against the daemon's working directory, and `~` is the home
directory. `quorate config show` prints absolute paths.

White space around a value is ignored. Quorate expands no variables, so it refuses a path, a name or an address that
still contains one, such as `$HOME`, `${POD}`, `$(POD)`, `%POD%` or `{{ pod }}`. It accepts a file or directory that
exists under such a name, and the names of a member that already has a data directory.

Give all members the same settings. For client sessions (`max-sessions`, `session-…`, `reply-bytes`), every member uses
the current leader's values. If these settings differ between members, the effective values change with the leader.

| setting | default | |
|---|---|---|
"""

CONFIG = """
## Settings of local clusters

`LocalCluster(config=Config(...))` takes the settings of the Raft core, such as `max_entry_bytes` and
`max_clock_drift_ppm`. The [API reference](api/embedded.md) and `help(quorate.Config)` describe them. `LocalCluster`
overrides two defaults: it uses 300 for `election_timeout_ms` and 50 for `heartbeat_interval_ms`.
"""

LIMITS = """
## Limits

Exceeding a limit raises a typed error; nothing is lost silently.

| limit | maximum |
|---|---|
"""

SIZING = """
## Sizing

* **Members:** three survive the loss of one, five the loss of two. More members do not
  make writes faster: each stores all of them.
* **Memory:** each member holds all data, its recent log and the replies kept for clients.
* **Disk:** an empty data directory takes {empty}, since space is reserved before it is needed.
  The two newest snapshots are kept, and the space of one more is reserved.
* **Disk speed:** a write waits for a sync on a majority of the members. `election-timeout-ms` should be well above a
  round trip plus a sync.
"""


def size(number):
    """A number of bytes, as people write it."""
    for unit, name in ((1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")):
        if number >= unit and number % unit == 0:
            return f"{number // unit} {name}"
    return f"{number:,} bytes"


def bounds(option):
    """The range of an option that is a number, in words; nothing for others."""
    try:
        option.read("?")
    except Unreadable as error:
        found = re.search(r"from ([\d,]+) to ([\d,]+)", error.bound)
        return f" {found[1]} to {found[2]}." if found else ""
    return ""


def cell(text):
    """A text as it may stand in a table."""
    return " ".join(text.split()).replace("|", "\\|")


def page():
    """The text of the page."""
    config, clients = Config(), ClientLimits.of(Config())
    text = HEAD
    for option in OPTIONS:
        default = f"`{option.default}`" if option.default else ""
        text += f"| `{option.name}` | {default} | {cell(option.help)}{bounds(option)} |\n"
    text += CONFIG + LIMITS
    limits = {
        "members": MAX_MEMBERS,
        "characters in a member id; in an address": f"{MAX_ID_LENGTH}; {MAX_ADDRESS_LENGTH}",
        "a key": size(kv_commands.MAX_KEY_BYTES),
        "a value": size(kv_commands.MAX_VALUE_BYTES),
        "a command or the schema of your own state machine": f"{size(config.max_entry_bytes)} (`max_entry_bytes`)",
        "uncommitted commands": f"{size(config.max_uncommitted_bytes)} (`max_uncommitted_bytes`)",
        "commands that wait to be applied": "as many bytes again, and 2.5 s of work at the leader",
        "keys that one `prefix` or `range` returns": f"{kv_ranges.MAX_LIMIT:,}, or {size(kv_ranges.MAX_ANSWER_BYTES)}",
        "a transaction": f"{kv_transactions.MAX_PARTS} conditions and as many operations in each list, "
        f"{size(kv_transactions.MAX_TRANSACTION_BYTES)}; its gets return {size(kv_transactions.MAX_ANSWER_BYTES)}",
        "leases": f"{kv_leases.MAX_LEASES:,}, each of {kv_leases.MIN_TTL_MS / 1000} seconds "
        f"to {kv_leases.MAX_TTL_MS // 86_400_000} days",
        "history from which a watch can start": f"the last {kv_history.MAX_CHANGES:,}, or {size(kv_history.MAX_BYTES)}",
        "requests in flight, per client and in total": f"{clients.requests:,} and {clients.all_requests:,}; "
        f"{size(clients.request_bytes)} and {size(clients.all_request_bytes)}",
        "watches, per client and per member": f"{clients.watches:,} and {clients.all_watches:,}",
        "watches and waits of an embedded member": f"{clients.member_watches:,}",
        "clients connected to a member": f"{clients.connections:,}",
        "values in a query": f"{clients.frame_values:,}",
        "unread responses per client": size(clients.answer_bytes),
    }
    text += "".join(f"| {what} | {most} |\n" for what, most in limits.items())
    return text + SIZING.format(empty=size(2 * SEGMENT_BYTES))


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
