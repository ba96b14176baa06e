"""The gateway's certificate."""

from __future__ import annotations

import ssl
from pathlib import Path
from typing import NamedTuple, NoReturn

from transport_zmq.errors import KeyFileError
from transport_zmq.security.keys import read_secret


class Certificate(NamedTuple):
    """The PEM files of a certificate chain and its private key."""

    chain: Path
    key: Path

    def load(self) -> ssl.SSLContext:
        """Return a server context for TLS 1.2 and later.

        Raises:
            KeyFileError: a file cannot be read or used, or other users can read the key.
        """
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(self.chain)
        except ssl.SSLError:
            raise KeyFileError(self.chain, "this is not a certificate in PEM format; check --tls-cert") from None
        except OSError as error:
            raise KeyFileError(self.chain, error.strerror or str(error)) from None
        read_secret(self.key, 0)
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        context.options |= ssl.OP_NO_RENEGOTIATION
        try:
            context.load_cert_chain(self.chain, self.key, password=self._refuse_passphrase)
        except OSError as error:
            reason = getattr(error, "reason", None) or "not a private key in PEM format"
            why = reason.replace("_", " ").lower() if reason.isupper() else reason
            raise KeyFileError(self.key, f"cannot use this key with {self.chain}: {why}; check --tls-key") from None
        return context

    def _refuse_passphrase(self) -> NoReturn:
        """Keep OpenSSL from prompting on the terminal."""
        raise KeyFileError(self.key, "this key is encrypted; remove its passphrase with `openssl pkey`")
