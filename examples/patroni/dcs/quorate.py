"""Quorate as Patroni's distributed configuration store (DCS). Each Patroni process embeds one member.

Keys have the same names as in etcd, and a key's revision is its version. All reads are linearizable, so a Patroni that
is cut off from the majority gets an error rather than an outdated leader.
"""

import atexit
import json
import logging
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any, TypeVar

from patroni import dcs
from patroni.exceptions import DCSError, PatroniFatalException
from patroni.postgresql.mpp import AbstractMPP

from quorate import Client, Item, Member, Outcome, QuorateError, Transaction

logger = logging.getLogger(__name__)

T = TypeVar("T")

# Patroni copies these top-level settings into the `quorate` section.
PATRONI_SETTINGS = {"namespace", "name", "scope", "loop_wait", "patronictl", "ttl", "retry_timeout"}
CLIENT_SETTINGS = {"endpoints", "token"}


class QuorateDCSError(DCSError):
    """A call failed, or its outcome is unknown. A primary that gets this error demotes itself."""


def connect(config: dict[str, Any]) -> Client | Member:
    """Return a member if the section has member settings. Otherwise, and always for patronictl, return a client."""
    settings = {key: value for key, value in config.items() if key not in PATRONI_SETTINGS | CLIENT_SETTINGS}
    if config.get("patronictl") or not settings:
        return Client(**{key: config[key] for key in CLIENT_SETTINGS & config.keys()})
    # Patroni itself waits for the DCS, and logs that it does.
    return Member(name=settings.pop("member_name", config["name"]), wait_ready=False, **settings)


class Quorate(dcs.AbstractDCS):
    """The backend. Patroni selects it by name when its configuration has a `quorate` section."""

    def __init__(self, config: dict[str, Any], mpp: AbstractMPP) -> None:
        super().__init__(config, mpp)
        self._ttl = int(config.get("ttl") or 30)
        self._timeout = float(config.get("retry_timeout") or 10)
        self._failing = False
        self._closed = threading.Event()
        self._resources = ExitStack()
        try:
            self._store = self._resources.enter_context(connect(config))
        except QuorateError as error:
            raise PatroniFatalException(f"cannot start with the settings in the `quorate` section: {error}") from None
        atexit.register(self.close)  # Patroni never closes its DCS
        if not self._ctl:
            threading.Thread(target=self._wake_on_changes, name="quorate-watch", daemon=True).start()

    def close(self) -> None:
        self._closed.set()
        self._resources.close()

    @property
    def ttl(self) -> int:
        return self._ttl

    def set_ttl(self, ttl: int) -> None:
        self._ttl = int(ttl)  # applies from the next renewal

    def set_retry_timeout(self, retry_timeout: int) -> None:
        self._timeout = float(retry_timeout)

    # Reading

    def _load_cluster(self, path: str, loader: Callable[[str], T]) -> T:
        # Every cycle begins here. Patroni's /liveness only checks that cycles run, so a failed member must end them.
        if isinstance(self._store, Member) and (failure := self._store.failure):
            raise PatroniFatalException(str(failure))
        with self._calling(f"read {path}"):
            return loader(path)

    def _postgresql_cluster_loader(self, path: str) -> dcs.Cluster:
        return self._parse(self._items_under(path))

    def _mpp_cluster_loader(self, path: str) -> dict[int, dcs.Cluster]:
        groups: dict[int, dict[str, Item]] = defaultdict(dict)
        for key, item in self._items_under(path).items():
            group, _, name = key.partition("/")
            if name and self._mpp.group_re.match(group):
                groups[int(group)][name] = item
        return {group: self._parse(items) for group, items in groups.items()}

    def _items_under(self, path: str) -> dict[str, Item]:
        return {item.key.decode().removeprefix(path): item for item in self._store.scan(path, timeout=self._timeout)}

    def _parse(self, items: dict[str, Item]) -> dcs.Cluster:
        values = {key: item.value.decode(errors="replace") for key, item in items.items()}

        def parsed(key: str, parse: Callable[[int, str], T]) -> T | None:
            return parse(items[key].revision, values[key]) if key in items else None

        members = {
            name: dcs.Member.from_node(item.revision, name, None, values[key])
            for key, item in items.items()
            if key.startswith(self._MEMBERS) and (name := key.removeprefix(self._MEMBERS))
        }

        def leader(revision: int, name: str) -> dcs.Leader:
            # The leader's member key can expire before the leader key does.
            return dcs.Leader(revision, None, members.get(name, dcs.Member(-1, name, None, {})))

        failsafe = None
        with suppress(KeyError, ValueError):
            failsafe = json.loads(values[self._FAILSAFE])

        return dcs.Cluster(
            values.get(self._INITIALIZE),
            parsed(self._CONFIG, dcs.ClusterConfig.from_node),
            parsed(self._LEADER, leader),
            dcs.Status.from_node(values.get(self._STATUS) or values.get(self._LEADER_OPTIME)),
            list(members.values()),
            parsed(self._FAILOVER, dcs.Failover.from_node),
            dcs.SyncState.from_node(items[self._SYNC].revision, values[self._SYNC])
            if self._SYNC in items
            else dcs.SyncState.empty(),
            parsed(self._HISTORY, dcs.TimelineHistory.from_node),
            failsafe,
        )

    # The leader key. Patroni tells "another node has it" (False) from "unknown" (an error), for its failsafe mode.

    def attempt_to_acquire_leader(self) -> bool:
        with self._calling("acquire the leader key"):
            return self._claim(self._store.txn().if_absent(self.leader_path), self._timeout)

    def _update_leader(self, leader: dcs.Leader | None) -> bool:
        deadline = time.monotonic() + self._timeout
        with self._calling("renew the leader key"):
            if self._claim(self._store.txn().if_value(self.leader_path, self._name), self._timeout):
                return True
            # If the key expired and nobody has taken it, there is no need to demote.
            return self._claim(self._store.txn().if_absent(self.leader_path), seconds_until(deadline))

    def take_leader(self) -> bool:
        # Patroni allows an unconditional write here, but one that was delayed could depose a later leader.
        with suppress(QuorateDCSError):
            return self._update_leader(None)
        return False

    def _delete_leader(self, leader: dcs.Leader) -> bool:
        # Compare the revision, not the name: a delete that timed out may still be applied, and by then this node may
        # be the leader again.
        deadline = time.monotonic() + self._timeout
        with suppress(QuorateDCSError), self._calling("release the leader key"):
            while time.monotonic() < deadline:
                [item] = self._store.txn().get(self.leader_path).commit(seconds_until(deadline)).results
                if item is None or item.value != self._name.encode():
                    return False
                delete = self._if_version(self.leader_path, item.revision).delete(self.leader_path)
                if delete.commit(seconds_until(deadline)).succeeded:
                    return True
        return False

    def _claim(self, condition: Transaction, timeout: float) -> bool:
        return condition.put(self.leader_path, self._name, ttl=self._ttl).commit(timeout).succeeded

    # Other keys. Patroni expects False for any failure, and writes again in a later cycle.

    def touch_member(self, data: dict[str, Any]) -> bool:
        value = json.dumps(data, separators=(",", ":"))
        return bool(self._commit(self.member_path, self._store.txn().put(self.member_path, value, ttl=self._ttl)))

    def initialize(self, create_new: bool = True, sysid: str = "") -> bool:
        key, txn = self.initialize_path, self._store.txn()
        condition = txn.if_absent(key) if create_new else txn.if_present(key)
        return bool(self._commit(key, condition.put(key, sysid)))

    def cancel_initialization(self) -> bool:
        # This is Patroni's last call before it exits, so it is tried even if the previous call failed.
        with suppress(QuorateDCSError), self._calling(f"delete {self.initialize_path}"):
            return self._store.delete(self.initialize_path, self._timeout)
        return False

    def set_config_value(self, value: str, version: int | None = None) -> bool:
        return bool(self._put(self.config_path, value, version))

    def set_failover_value(self, value: str, version: int | None = None) -> bool:
        return bool(self._put(self.failover_path, value, version))

    def set_sync_state_value(self, value: str, version: int | None = None) -> int | bool:
        outcome = self._put(self.sync_path, value, version)
        return outcome.revision if outcome else False

    def delete_sync_state(self, version: int | None = None) -> bool:
        return bool(self._commit(self.sync_path, self._if_version(self.sync_path, version).delete(self.sync_path)))

    def set_history_value(self, value: str) -> bool:
        return bool(self._put(self.history_path, value))

    def _write_status(self, value: str) -> bool:
        return bool(self._put(self.status_path, value))

    def _write_leader_optime(self, last_lsn: str) -> bool:
        return bool(self._put(self.leader_optime_path, last_lsn))

    def _write_failsafe(self, value: str) -> bool:
        return bool(self._put(self.failsafe_path, value))

    def delete_cluster(self) -> bool:
        # patronictl ignores the result, so a failure must raise.
        with self._calling("delete the cluster"):
            self._store.delete_prefix(self.client_path(""), self._timeout)
        return True

    def _if_version(self, key: str, version: int | None) -> Transaction:
        txn = self._store.txn()
        return txn if version is None else txn.if_revision(key, version)

    def _put(self, key: str, value: str, version: int | None = None) -> Outcome | None:
        return self._commit(key, self._if_version(key, version).put(key, value))

    def _commit(self, key: str, txn: Transaction) -> Outcome | None:
        """Return the outcome if the transaction is known to have succeeded."""
        # One cycle makes several writes. If each waited for its timeout, the leader key could expire before the primary
        # demotes. So after a failure, writes are skipped until the next cycle has read the cluster.
        if self._failing:
            return None
        with suppress(QuorateDCSError), self._calling(f"write {key}"):
            outcome = txn.commit(self._timeout)
            return outcome if outcome.succeeded else None
        return None

    @contextmanager
    def _calling(self, action: str) -> Iterator[None]:
        try:
            yield
        except QuorateError as error:
            self._failing = True
            logger.error("Failed to %s: %s", action, error)
            raise QuorateDCSError(f"failed to {action}: {error}") from error
        self._failing = False

    # Waking Patroni's loop

    def watch(self, leader_version: int | None, timeout: float) -> bool:
        woken = self.event.wait(timeout)
        self.event.clear()
        return woken

    def _wake_on_changes(self) -> None:
        """Start the next cycle early when a key changes that Patroni must act on. Renewals are not changes."""
        keys = {path.encode() for path in (self.leader_path, self.config_path, self.failover_path, self.sync_path)}
        while not self._closed.is_set():
            try:
                with self._store.mirror(self.client_path(""), timeout=self._timeout) as mirror:
                    for change in mirror:
                        if change.key in keys and change.value != change.previous:
                            self.event.set()
            except QuorateError as error:
                logger.debug("Failed to watch the cluster: %s", error)  # Patroni still polls every `loop_wait`
            self._closed.wait(1)


def seconds_until(deadline: float) -> float:
    return max(deadline - time.monotonic(), 0.001)
