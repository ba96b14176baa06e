"""The clients of random runs, and the checks of their responses (contract C1, C3, L1, L2).

Start reading at `proposer.py`, the simplest one. The operations of the clients in `workload.py` must be linearizable.
"""
