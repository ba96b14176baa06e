import subprocess
import sys

import gevent

from quorate.daemon.local_daemons import three


def test_other_child_processes_keep_their_exit_codes(tmp_path):
    daemon = three(tmp_path)[0]
    daemon.start()
    child = subprocess.Popen([sys.executable, "-c", "raise SystemExit(3)"])
    try:
        while child.poll() is None:
            gevent.sleep(0.01)
        assert child.returncode == 3
    finally:
        daemon.kill()


def test_stop_returns_the_killing_signal_or_none_if_never_started(tmp_path):
    daemon = three(tmp_path)[0]
    assert daemon.stop(1.0) is None
    daemon.start()
    daemon.kill()
    assert (daemon.runs, daemon.stop(1.0)) == (False, -9)
