"""The values of the setting accept-changes. Each lets a typed machine start despite a loss (contract T4, T5)."""

RESULTS = "results"  # the replay changes a result or the state
SCHEMA = "schema"  # the class does not fit the stored data; only in a cluster of one
SKIPPED = "skipped"  # the class cannot run a call in the log

ACCEPTABLE = (RESULTS, SCHEMA, SKIPPED)
