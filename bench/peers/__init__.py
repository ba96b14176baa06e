"""Compares Quorate with etcd and PySyncObj in interleaved runs."""
