"""Two secrets, and client tokens derived from them."""

import pytest

from quorate import NotAdmitted, OutcomeUnknown
from quorate.transport_zmq.security.secret import Secrets, generate
from quorate.transport_zmq.security.tokens import Token
from tests.support.waiting import T, until

OLD, NEW = generate(), generate()


def token(name="web", role="client", secrets=OLD):
    return Token.create(Secrets(secrets), name, role).encode()


def assert_is_locked_out(client, problem="its token was revoked, or comes from a retired secret"):
    def is_refused():
        try:
            client.put("locked out", "no", timeout=T)
        except OutcomeUnknown:
            return False  # sent before the client noticed that its connection was closed
        except NotAdmitted as error:
            assert problem in str(error)
            return True
        pytest.fail("the write was accepted")

    until(is_refused)
