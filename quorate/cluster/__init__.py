"""A whole cluster in one process. Start at `local_cluster.py`."""
