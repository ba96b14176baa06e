"""A distributed rate limiter: token buckets that refill by log time, which is the same on every member."""

from dataclasses import dataclass

from quorate import LocalCluster, Machine, Simulation, command, query

RATE = 10  # requests per second
BURST = 5  # requests at once


@dataclass
class Bucket:
    tokens: float
    filled_ms: int


class RateLimiter(Machine):
    buckets: dict[str, Bucket]

    @command
    def take(self, user: str) -> bool:
        """Return whether the user may send one more request."""
        bucket = self.buckets.setdefault(user, Bucket(BURST, self.now_ms))
        passed_ms = self.now_ms - bucket.filled_ms
        bucket.tokens = min(BURST, bucket.tokens + passed_ms * RATE / 1000)
        bucket.filled_ms = self.now_ms
        self.alarm(1000 * BURST // RATE, self.forget, user)  # a full bucket need not be stored
        if bucket.tokens < 1:
            return False
        bucket.tokens -= 1
        return True

    def forget(self, user: str) -> None:
        del self.buckets[user]

    @query
    def users(self) -> int:
        return len(self.buckets)


def ask(client):
    limiter, begun, allowed = RateLimiter.on(client), client.now, 0
    while True:
        allowed += yield limiter.take(client.name)
        # Log time runs no faster than the leaders' clocks, and simulated clocks drift by up to 20%.
        assert allowed <= BURST + 1.2 * RATE * (client.now - begun), f"{allowed} requests"
        yield client.sleep(client.rng.unit() / 20)


def no_bucket_overflows(limiter):
    assert all(0 <= bucket.tokens <= BURST for bucket in limiter.buckets.values())


def main():
    for seed in range(10):
        Simulation(
            seed, 3, seconds=5, machine=RateLimiter, clients=[ask, ask], invariant=no_bucket_overflows
        ).run().check()
    print("10 runs under faults, and nobody exceeds the limit")

    with LocalCluster(3, machine=RateLimiter) as cluster:
        limiter = RateLimiter.on(cluster)
        print(f"{sum(limiter.take('ann') for _ in range(BURST))} of {BURST} requests at once are allowed")
        while limiter.users():
            cluster.sleep(0.1)
        print("nobody is remembered who asks no more")


if __name__ == "__main__":
    main()
