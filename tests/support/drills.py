"""What drills share: scripted tests in the simulator, whose seed only draws details such as delays."""

SEEDS = range(3)


def happens_within(service, seconds, condition):
    """Run up to the event after which a condition holds, but for at most this long. Return whether it holds."""
    scheduler = service.scheduler
    return condition() or scheduler.run_until(scheduler.now_us + int(seconds * 1e6), condition)
