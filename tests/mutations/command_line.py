"""Planted bugs in the command line."""

from functools import partial

from .mutation import in_package

_bug = partial(in_package, "quorate/cli")

COMMAND_LINE = (
    _bug(
        "failed cas exits with 0",
        "commands/cas",
        "    if not stored:\n        sys.exit(NO)\n",
        "",
        "tests/cli/test_client_commands.py::test_put_get_cas_and_delete_work",
    ),
    _bug(
        "empty value counts as a missing key",
        "commands/get",
        "    if value is None:\n        sys.exit(NO)",
        "    if not value:\n        sys.exit(NO)",
        "tests/cli/test_client_commands.py::test_put_get_cas_and_delete_work",
    ),
    _bug(
        "put ignores --lease without --json",
        "commands/put",
        "if not as_json and lease is None:",
        "if not as_json:",
        "tests/cli/test_store_commands.py::test_put_attaches_a_key_to_a_granted_lease",
    ),
    _bug(
        "cas ignores --keep-lease",
        "commands/cas",
        "timeout, keep_lease=keep_lease)",
        "timeout)",
        "tests/cli/test_store_commands.py::test_cas_keeps_the_lease_only_on_request",
    ),
    in_package(
        "quorate/system",
        "command starts although its lock is about to expire",
        "jobs/supervisor",
        "        if self._is_due():\n",
        "        if False:\n",
        "tests/shell/test_supervisor.py::test_command_does_not_start_once_it_is_due_to_be_terminated",
    ),
)
