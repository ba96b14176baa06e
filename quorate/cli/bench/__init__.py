"""The benchmark of a whole cluster: daemons as users start them, and clients in other processes."""
