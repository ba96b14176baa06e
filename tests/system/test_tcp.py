"""Ports and connections, on systems that report more or less about them."""

import _socket
import errno
import socket
from types import SimpleNamespace

import pytest

from quorate.system import tcp
from quorate.transport_zmq.errors import CannotListen
from quorate.transport_zmq.sockets.address import Address, look_up
from quorate.transport_zmq.sockets.binding import listen_tcp
from quorate.transport_zmq.sockets.watchdog import unanswered_ms
from tests.support.waiting import T

pytestmark = [pytest.mark.system, pytest.mark.contract("W1")]


def listen(port=0):
    return listen_tcp(Address("127.0.0.1", port), look_up, 1, socket.socket)


@pytest.fixture
def ends():
    with listen() as listener, socket.create_connection(listener.getsockname(), T) as far:
        listener.settimeout(T)
        near, _ = listener.accept()
        listener.close()
        with near:
            yield near, far


def test_port_in_use_is_refused():
    with listen() as first, pytest.raises(CannotListen, match="Address already in use; stop the program"):
        listen(first.getsockname()[1])


@pytest.mark.posix
@pytest.mark.parametrize("at_once", [False, True])
def test_connection_is_ended_only_if_it_has_the_expected_peer(ends, at_once):
    near, far = ends
    assert tcp.peer_of(near.fileno()) == far.getsockname()
    assert tcp.unsent_bytes(near.fileno()) == 0

    tcp.end(near.fileno(), ("127.0.0.1", 1), at_once=at_once)
    near.send(b"!")
    assert far.recv(1) == b"!"

    tcp.end(near.fileno(), far.getsockname(), at_once=at_once)
    assert far.recv(1) == b""


def test_closed_descriptor_is_no_error():
    assert tcp.peer_of(999_996) is tcp.progress_of(999_996) is tcp.binding_of(999_996) is None


class RefusingSocket(_socket.socket):
    def getsockopt(self, *arguments):
        raise OSError(errno.ENOPROTOOPT, "Protocol not available")


class OldSocket(_socket.socket):
    def getsockopt(self, *arguments):
        return super().getsockopt(*arguments)[:104]


@pytest.mark.linux
@pytest.mark.parametrize(("kind", "timeout_ms"), [(_socket.socket, 0), (RefusingSocket, 5000), (OldSocket, 5000)])
def test_heartbeats_time_out_where_the_kernel_has_no_counters(ends, monkeypatch, kind, timeout_ms):
    monkeypatch.setattr(tcp, "_socket", SimpleNamespace(socket=kind))
    monkeypatch.setattr(tcp, "reports_progress", tcp.reports_progress.__wrapped__)

    assert unanswered_ms(5000) == timeout_ms
    assert (tcp.progress_of(ends[0].fileno()) is None) == bool(timeout_ms)
