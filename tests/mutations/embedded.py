"""Planted bugs in the life cycle, calls, callbacks and settings of embedded members."""

from functools import partial

from .mutation import Mutation, in_package

_bug = partial(in_package, "quorate/member")
_in_assembly = partial(in_package, "quorate/runtime", file="assembly", test="")

EMBEDDED = (
    _in_assembly(
        "a member replays its log under the session limits of its settings",
        before="limits=ports.directory.first_limits(),",
        after="limits=settings.session_limits,",
    ),
    _in_assembly(
        "a member does not hear that its peers refuse it",
        before="    events.subscribe(supervisor.observe)\n",
        after="",
        test="tests/transport_sim/test_embedded.py",
    ),
    _bug(
        "close does not wait for the directory and the ports",
        "lifecycle",
        "        await process.launcher.loop.wait(self._has_ended, None)\n",
        "",
        "tests/member/test_lifecycle.py::test_closed_member_refuses_calls_and_can_start_again",
    ),
    _bug(
        "stays ready while its thread is blocked",
        "sharing/process",
        "if checked_ms and self.launcher.clock.now_ms() - checked_ms > limit_ms:",
        "if False:",
        "tests/member/test_calls.py::test_blocked_member_is_not_ready_and_a_write_that_it_has_taken_is_unknown",
    ),
    Mutation(
        "member: abandoned write is reported as having no effect",
        (("quorate/client/dispatch/background.py", "work.abandon() and not is_read:", "work.abandon() and False:"),),
        "tests/member/test_calls.py::test_blocked_member_is_not_ready_and_a_write_that_it_has_taken_is_unknown",
    ),
    _bug(
        "on_change repeats an unchanged answer",
        "changes",
        "self._answer = answer",
        "pass",
        "tests/member/test_changes.py::test_write_that_leaves_the_answer_unchanged_causes_no_call",
    ),
    _bug(
        "callbacks overlap across a restart",
        "changes",
        "previous.join()",
        "pass",
        "tests/member/test_changes.py::test_callback_that_outlasts_close_does_not_overlap_with_the_next_run",
    ),
    _bug(
        "relative paths follow the host's working directory",
        "settings",
        "name: value.absolute() for",
        "name: value for",
        "tests/member/test_settings.py::test_keywords_take_python_values",
    ),
    _bug(
        "opens a client port by default",
        "settings",
        '    "client-listen": OFF,\n',
        "",
        "tests/member/test_settings.py::test_member_listens_only_at_its_own_address_by_default",
    ),
)
