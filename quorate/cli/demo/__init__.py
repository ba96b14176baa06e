"""`quorate demo --processes` and `--boards`: real processes that lose their leader before your eyes."""
