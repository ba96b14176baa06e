"""Eight shell loops increment a file under `quorate lock`, while leaders and holders are killed."""

import os
import signal
from contextlib import ExitStack, closing

import pytest

from tests.shell.shells import Shell, exit_code
from tests.support.daemon_cluster import trio
from tests.support.daemons import leader_of
from tests.support.waiting import until

LOOPS = 8
T = 180

# The increment runs in a grandchild, with a pause between its read and its write. The kernel's lock on `guard` lasts
# as long as any process of a holder does, so it detects even an overlap that loses no update. A holder that finds the
# file `victim` becomes one: it names its `quorate lock`, and keeps working until it is killed.
HOLDER = """
exec 9> guard
flock --nonblock 9 || echo "$QUORATE_LOCK_TOKEN" >> overlaps
trap '' TERM
increment() {
    count=$(tail -n 1 counter | cut -d ' ' -f 1)
    sleep 0.1
    echo "$((count + 1)) $QUORATE_LOCK_TOKEN" >> counter
}
if rm victim 2> /dev/null; then
    (while :; do increment; done) &
    echo "$LOCK_PID" > holder
else
    increment &
fi
wait
"""
LOOP = """
until test -e stop; do
    sh -c 'LOCK_PID=$$ exec quorate lock --ttl 10 --timeout 60 counter -- sh holder.sh'
    echo $? >> codes
done
"""


@pytest.mark.contract("G1")
def test_shell_loops_never_overlap_while_leaders_and_holders_are_killed(tmp_path):
    with ExitStack() as stack:
        daemons = [stack.enter_context(closing(daemon)).start() for daemon in trio(tmp_path)]
        until(lambda: all(daemon.is_ready for daemon in daemons), "is the cluster ready", T)
        shell = stack.enter_context(closing(Shell(tmp_path, ",".join(daemon.client_address for daemon in daemons))))
        (tmp_path / "holder.sh").write_text(HOLDER)
        (tmp_path / "counter").write_text("0 0\n")
        loops = [shell.start("sh", "-c", LOOP) for _ in range(LOOPS)]

        def wait_for_successes(count):
            goal = shell.read("codes").split().count("0") + count
            until(lambda: shell.read("codes").split().count("0") >= goal, "do the loops make progress", T)

        def signal_holder(number):
            (tmp_path / "holder").unlink(missing_ok=True)
            (tmp_path / "victim").touch()
            (pid,) = shell.numbers("holder")
            os.kill(pid, number)
            return pid

        def kill_leader():
            leader = until(lambda: leader_of(daemons), "is there a leader", T)
            leader.kill()
            return leader

        wait_for_successes(LOOPS)
        leader = kill_leader()
        wait_for_successes(4)
        leader.start()
        signal_holder(signal.SIGKILL)
        wait_for_successes(2)
        stopped = signal_holder(signal.SIGSTOP)
        wait_for_successes(2)
        os.kill(stopped, signal.SIGCONT)
        signal_holder(signal.SIGKILL)
        kill_leader()
        wait_for_successes(2)
        (tmp_path / "stop").touch()
        assert [exit_code(loop) for loop in loops] == [0] * LOOPS

    counts, tokens = zip(*(map(int, line.split()) for line in shell.read("counter").splitlines()), strict=True)
    codes = shell.read("codes").split()
    assert shell.read("overlaps") == ""
    assert list(counts) == list(range(len(counts)))
    assert list(tokens) == sorted(tokens)
    assert len(set(tokens)) > codes.count("0")
    assert codes.count("137") == 2
    assert set(codes) == {"0", "76", "137"}
