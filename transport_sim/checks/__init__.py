"""The checkers: the contract's invariants, and coverage of rare situations."""
