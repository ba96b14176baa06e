"""Deliberate bugs in what connections may cost a node: no simulation has strangers, so each names its test."""

from __future__ import annotations

from .mutation import Mutation, in_core

HTTP = "tests/daemon/test_http.py"
INBOUND = "tests/transport_zmq/test_inbound.py"
LATE = "tests/raft/test_late_turns.py"
SECRET = "tests/transport_zmq/test_secret.py"
REVOCATIONS = "tests/machines/test_revocations.py"
DECODING = "tests/transport_zmq/test_bounded_decoding.py"


def in_network(name: str, file: str, before: str, after: str, test: str) -> Mutation:
    return Mutation(name, ((f"{file}.py", before, after),), test)


CONNECTIONS = (
    in_network(
        "a lagging member's report replaces a client's member list",
        "quorate/client/connections/member_list",
        "is_newest = report.commit_index >= self.commit_index",
        "is_newest = True",
        "tests/client/test_member_list.py",
    ),
    in_network(
        "members do not say where clients reach them",
        "transport_zmq/wire/frame",
        "if version >= CLIENT_ADDRESSES and self.client_address:",
        "if False:",
        "tests/transport_zmq/test_codec.py",
    ),
    in_network(
        "of many silent connections the newest goes first",
        "quorate/runtime/http_port/connections",
        "for each in self._handlers if not each.is_answered",
        "for each in reversed(self._handlers) if not each.is_answered",
        HTTP,
    ),
    in_network(
        "back-to-back HTTP requests starve the node",
        "quorate/runtime/http_port/connections",
        "            gevent.sleep(0)",
        "            pass",
        HTTP,
    ),
    Mutation(
        "all requests of a frame are answered in one loop iteration",
        (("actors/supervision/node.py", "runner.lateness(self),", "None,"),),
        "tests/transport_zmq/test_strange_clients.py",
    ),
    in_core(
        "reads deferred to the next batch are forgotten",
        "driver/machine_reads",
        "self.ready = ready[served:]",
        "self.ready = []",
        LATE,
    ),
    in_core(
        "entries deferred to the next batch are never applied",
        "log",
        "        self._applying_index = self.applied_index\n\n",
        "\n",
        LATE,
    ),
    in_network(
        "cross-origin pages use up the watcher slots",
        "quorate/runtime/http_port/server",
        "elif path == EVENTS and self._is_from_unknown_peer(environment):",
        "elif False:",
        "tests/daemon/test_streams.py",
    ),
    in_network(
        "a host name that starts with a digit counts as an address",
        "quorate/runtime/http_port/host_names",
        "or _is_address(name)",
        "or name[:1].isdigit() or _is_address(name)",
        HTTP,
    ),
    in_network(
        "only each connection is bounded in what it leaves unfinished",
        "transport_zmq/sockets/inbound",
        "        self._enforce_memory_limit()\n",
        "",
        INBOUND,
    ),
    in_network(
        "only each client is bounded in what it leaves unread",
        "transport_zmq/server/unread",
        "if held > self._max_bytes:",
        "if False:",
        "tests/transport_zmq/test_client_port.py",
    ),
    in_network(
        "what is cut off is read to its end",
        "quorate/system/tcp",
        "            _discard_received(socket)\n",
        "",
        INBOUND,
    ),
    in_network(
        "arrays within arrays are made before they are refused",
        "transport_zmq/wire/client_codec",
        "        by_field = may_nest(body)\n",
        "        by_field = False\n",
        DECODING,
    ),
    Mutation(
        "values are counted once they are made",
        (
            (
                "raft/machines/result_codec.py",
                '    if budget is not None:\n        budget.spend(3 * length if tag == b"m" else length)\n',
                "",
            ),
        ),
        DECODING,
    ),
    in_network(
        "a credential is accepted without comparing its key with the connection's",
        "transport_zmq/security/tokens",
        "if hmac.compare_digest(KeyPair(z85.encode(_key(secret, name, role))).public, key):",
        "if True:",
        SECRET,
    ),
    in_network(
        "a token's key does not depend on its role",
        "transport_zmq/security/tokens",
        'f"token {role} {name}"',
        'f"token admin {name}"',
        SECRET,
    ),
    in_core(
        "a token command takes effect below feature level 5",
        "machines/sessions",
        " and self._level_at(entry.index) >= revocations.REVOCATION_LEVEL:",
        ":",
        REVOCATIONS,
    ),
)
