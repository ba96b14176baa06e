"""Tools for testing programs: the deterministic simulator, and a real cluster in one process."""

from quorate import LocalCluster, Result, SimClient, Simulation, SimulationFailed, Violation, shrink

__all__ = ["LocalCluster", "Result", "SimClient", "Simulation", "SimulationFailed", "Violation", "shrink"]
