"""The transport-independent part of a client: retries, sessions, deadlines and blocking queries."""
