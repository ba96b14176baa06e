"""systemd treats each line of a notification as a command, so peers must not be able to inject lines."""

from types import SimpleNamespace

import pytest
from gevent import socket

from quorate.daemon.service import Service


@pytest.mark.contract("A4")
def test_peer_cannot_inject_lines_into_systemd_notifications(tmp_path, monkeypatch, closing):
    told = closing(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
    told.bind(str(tmp_path / "notify"))
    told.settimeout(10)
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
    answers = iter(["refused by n2\nREADY=1\nMAINPID=1", ""])
    state = SimpleNamespace(why_not_ready=lambda: next(answers), waits_to_be_added=False)

    Service(SimpleNamespace(join=False))._report_when_ready(SimpleNamespace(state=state))

    assert told.recv(4096) == b"STATUS=not ready: refused by n2\\nREADY=1\\nMAINPID=1"
    assert told.recv(4096) == b"READY=1\nSTATUS=serving"
