import subprocess
import sys

import gevent

from quorate.daemon.local_daemons import three


def test_other_children_of_the_program_keep_their_exit_codes(tmp_path):
    daemon = three(tmp_path)[0]
    daemon.start()
    child = subprocess.Popen([sys.executable, "-c", "raise SystemExit(3)"])
    try:
        while child.poll() is None:
            gevent.sleep(0.01)
        assert child.returncode == 3
    finally:
        daemon.kill()


def test_a_daemon_that_is_stopped_tells_its_exit_code_and_one_that_was_killed_the_signal(tmp_path):
    daemon = three(tmp_path)[0]
    assert daemon.stop(1.0) is None
    daemon.start()
    daemon.kill()
    assert (daemon.runs, daemon.stop(1.0)) == (False, -9)
