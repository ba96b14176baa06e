"""`quorate demo --processes` and `--boards`: failover with real processes."""
