"""The numbers with which the simulator restores a cluster, on other hosts or in place."""

MAX_ID = (1 << 53) - 1

SKIPPED = 1_000
"""Indexes and numbers that a restored cluster skips here. Few, because the checker keeps a list of all indexes."""

AGE_S = 200_000_000  # the wall clock when a run begins, since `EPOCH_S`
SEGMENT_BYTES = 1 << 16
