"""OpenTelemetry tracing of a command's path through the client, the leader and its followers."""
