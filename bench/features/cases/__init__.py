"""The timed calls, with a module for each feature. `bench.features.rows` arranges them into the table."""
