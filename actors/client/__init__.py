"""The part of a client that needs no network: retries, sessions, and the calls of the key-value store."""
