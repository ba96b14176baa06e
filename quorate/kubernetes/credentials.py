"""The members' secret, and what the chart derives from it for clients."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from statistics import mode

import zmq

from quorate.client.client import Client
from quorate.transport_zmq.security import secret
from quorate.transport_zmq.security.allow_list import CLIENT, Entry, entry_in
from quorate.transport_zmq.security.keys import KeyPair, is_key
from quorate.transport_zmq.security.secret import Secrets
from quorate.transport_zmq.security.tokens import Token

from .api import Kubernetes, Object
from .membership import Nodes
from .release import CLIENT_PORT, Live, Rejected, Release

OFF, AWAITED, SECRET = "off", "awaited", "secret"
CLIENT_KEY = "client.key"


class Credentials:
    """Loads the members' secret, and creates it if the cluster has never had one.

    Attributes:
        stage: OFF, AWAITED (the user's Secret does not exist yet) or SECRET.
    """

    def __init__(self, release: Release, live: Live, kubernetes: Kubernetes) -> None:
        self._release, self._live, self._kubernetes = release, live, kubernetes
        self.stage = OFF
        self._secrets: Secrets | None = None
        if not release.encrypted:
            return
        _check_clients(release.clients)
        if release.existing_secret and not (live.stateful_set or live.pods or self._secret_object()):
            self.stage = AWAITED  # a parent chart creates it only after the hook
            return
        self.stage = SECRET
        self._secrets = self._load_secrets()

    def connect(self) -> Client:
        """Return an admin client of all pods. It discovers nothing, so an answer proves that a pod has the secret."""
        members = self._release.members(self._live.size)
        endpoints = [self._release.address(member, CLIENT_PORT) for member in members]
        token = None if self._secrets is None else Token.of_secret_holder(self._secrets).encode()
        return Client(endpoints, machine=None, discover=False, token=token)

    def for_members(self, nodes: Nodes) -> dict[str, str | None]:
        """Return the entries of NAME-cluster that tell pods how to authenticate."""
        if self.stage == AWAITED:  # pods mount the allow-list, so none starts until the controller has published it
            return {"encryption": self._live.state.get("encryption"), "secrets": None, "allowed": None}
        fingerprints = [] if self._secrets is None else self._secrets.fingerprints
        current = self._live.state.get("secrets", "").split()
        if self._live.ready_pods and not nodes and current and not set(current) & set(fingerprints):
            raise Rejected(
                "the Secret has none of the secrets that the members use, so a restarted member could not rejoin. Put "
                "the current one back, and rotate it in steps: docs/kubernetes.md#rotate-the-secret"
            )
        return {
            "encryption": self.stage,
            "secrets": " ".join(fingerprints),
            "secret-file": "/run/quorate/shared/secret" if fingerprints else None,
            "allowed": self._allow_list(),
        }

    def publish_for_clients(self, nodes: Nodes) -> None:
        """Update the ConfigMap and the Secret NAME-client."""
        if self.stage == AWAITED:
            return
        release, kubernetes, secrets = self._release, self._kubernetes, self._secrets
        name = f"{release.name}-client"
        variables = {
            "QUORATE_ENDPOINTS": ",".join(release.address(member, CLIENT_PORT) for member in release.members()),
            "QUORATE_SERVER_KEY": None if secrets is None else _server_key(secrets, nodes),
            "QUORATE_CLIENT_KEY_FILE": None if secrets is None else f"/etc/quorate/{CLIENT_KEY}",
        }
        store(kubernetes, "ConfigMap", name, kubernetes.get("ConfigMap", name), variables)
        if secrets is not None:
            token = Token.create(secrets, CLIENT, CLIENT).encode()
            store(kubernetes, "Secret", name, kubernetes.get("Secret", name), {"token": _encoded(token)})

    @property
    def _secret_name(self) -> str:
        return self._release.existing_secret or f"{self._release.name}-secret"

    def _secret_object(self) -> Object | None:
        return self._kubernetes.get("Secret", self._secret_name)

    def _load_secrets(self) -> Secrets:
        name, found = self._secret_name, self._secret_object()
        text = _entries(found).get(SECRET)
        if text is None:
            live = self._live
            if (live.pods and live.state.get("secrets")) or live.ready_pods:
                raise Rejected(
                    f"the Secret {name} has no entry `secret`, but the members use one. Put it back; running pods "
                    "may still have it in /run/quorate/shared/secret"
                )
            if self._release.existing_secret:
                raise Rejected(
                    f"the Secret {name} needs an entry `secret` with the output of `quorate secret generate`"
                )
            text = secret.generate()
            store(self._kubernetes, "Secret", name, found, {SECRET: _encoded(text)})
            print(f"created the Secret {name}")
        return Secrets(text, f"the Secret {name}")

    def _allow_list(self) -> str:
        if self.stage == OFF:
            return ""
        lines = [f"{CLIENT} {CLIENT} {self._client_key().public}"]
        lines += [_line(name, grant) for name, grant in self._release.clients.items()]
        owners: dict[str, str] = {}
        for entry in filter(None, map(entry_in, lines)):
            if entry.key in owners:
                raise Rejected(f"{owners[entry.key]!r} and {entry.name!r} have the same key; each needs its own")
            owners[entry.key] = entry.name
        return "".join(f"{line}\n" for line in lines)

    def _client_key(self) -> KeyPair:
        name = f"{self._release.name}-client"
        found = self._kubernetes.get("Secret", name)
        text = _entries(found).get(CLIENT_KEY)
        if text is None:
            text = zmq.curve_keypair()[1].decode() + "\n"
            store(self._kubernetes, "Secret", name, found, {CLIENT_KEY: _encoded(text)})
        if not is_key(text.strip()):
            raise Rejected(f"{CLIENT_KEY} in the Secret {name} is not a key; create one with `quorate keys generate`")
        return KeyPair(text.strip().encode())


def store(kubernetes: Kubernetes, kind: str, name: str, current: Object | None, data: Mapping[str, str | None]) -> None:
    """Give a ConfigMap or Secret these entries, if it does not have them already. None stands for no entry."""
    if current is None:
        kubernetes.create(kind, name, {"data": {key: value for key, value in data.items() if value is not None}})
    elif any(current.get("data", {}).get(key) != value for key, value in data.items()):
        kubernetes.update(kind, current, data)


def _server_key(secrets: Secrets, nodes: Nodes) -> str:
    """Return the key that most members present: during a rotation, mounted files lag behind the Secret."""
    keys = dict(zip(secrets.fingerprints, secrets.member_keys, strict=True))
    presented = [keys[first] for node in nodes.values() for first in node.get("secrets", ())[:1] if first in keys]
    return mode(presented or keys.values())


def _check_clients(clients: Mapping[str, Object]) -> None:
    for name, grant in clients.items():
        if not is_key(grant["key"]):
            raise Rejected(f"encryption.clients: the key of {name!r} is mistyped; copy it from `quorate keys show`")
        line = _line(name, grant)
        try:
            entry = entry_in(line) if line.isprintable() else None
        except ValueError:
            entry = None
        if entry != Entry(name.strip(), tuple(grant["roles"]), grant["key"]):
            raise Rejected(f"encryption.clients: an allow-list cannot hold the name {name!r}; choose another")


def _line(name: str, grant: Object) -> str:
    return f"{name} {','.join(grant['roles'])} {grant['key']}"


def _entries(found: Object | None) -> dict[str, str]:
    data = (found or {}).get("data", {})
    return {key: base64.b64decode(value).decode(errors="replace") for key, value in data.items()}


def _encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()
