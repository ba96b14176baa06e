"""The clients of random runs, and the checks of their responses (contract C1, C3, L1, L2).

There are two drivers: `real_client.py` runs the product's client code, and `hostile_client.py` talks to the nodes
directly. The other files are workloads for them, and checks.
"""
