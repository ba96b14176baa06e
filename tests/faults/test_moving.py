"""Members whose host names resolve to a new address after a restart, as with pods."""

import json
import subprocess
import sys

from tests.support.daemons import CHECKOUT


def test_member_is_reachable_after_its_dns_address_changes(in_namespaces, tmp_path):
    command = [*in_namespaces, sys.executable, "-m", "tests.faults.moving", str(tmp_path)]
    done = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, timeout=180)

    logs = "".join(log.read_text(encoding="utf-8")[-3000:] for log in tmp_path.glob("*.log"))
    assert done.returncode == 0, done.stderr + logs
    found = json.loads(done.stdout)
    assert found["missing"] == []
    assert found["led_by_it"] is True
    assert "Traceback" not in logs
