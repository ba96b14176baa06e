"""Searches for a simulated run that reaches a state. A pinned seed stops reaching it when the simulator changes."""

SEEDS = range(40)


def first_run(simulate, reached, seeds=SEEDS):
    """Return the first simulation for which `reached(simulation)` holds after its run. Every run must pass.

    Args:
        simulate: returns the `Simulation` for a seed.
    """
    for seed in seeds:
        simulation = simulate(seed)
        simulation.run().check()
        if reached(simulation):
            return simulation
    raise AssertionError(f"no seed in {seeds} reaches the state")


def first_violation(simulate, seeds=SEEDS):
    """Return the violation of the first seed that fails."""
    for seed in seeds:
        if violation := simulate(seed).run().violation:
            return violation
    raise AssertionError(f"no seed in {seeds} fails")
