"""The name server of a platform."""

from quorate.transport_sim.world.exemptions import Exemption

MAX_ANSWER = 8  # addresses, as from Route 53


class NameServer:
    """Gives stale, partial and truncated answers for one service.

    Attributes:
        name: the service's qualified name.
        lag_s, missing: how old an answer may be, and the share of the addresses that it leaves out.
        is_truncating: whether an answer has at most `MAX_ANSWER` addresses.
        shown: the addresses that any answer has had.
        needed: returns the addresses of which assumption 9 wants one in every answer.
    """

    def __init__(self, service, rng, name, needed):
        self.name = name
        self.lag_s = rng.pick((0, 0, 0.5, 3)) * service.timeout_s
        self.missing = rng.pick((0, 0, 0.2, 0.5))
        self.is_truncating = rng.happens(0.4)
        self.shown = set()
        self.needed = needed
        self._now_s = service.now_s
        self._rng = rng
        self._records = [(-1e9, [])]
        self._caches = {}  # by host: until when it keeps which answer

    @property
    def is_current(self):
        """Whether every answer from now on comes from the present records, and lacks none but by truncation."""
        changed_s, _ = self._records[-1]
        return not self.missing and self._now_s() >= changed_s + 3 * self.lag_s

    def publish(self, addresses):
        self._records.append((self._now_s(), addresses))

    def look_up(self, asker, *, may_bootstrap):
        """Return an answer. Only for an asker that may bootstrap a cluster does it keep to assumption 9."""
        answer = self._cached(asker)
        if self.is_truncating and len(answer) > MAX_ANSWER:
            answer = self._rng.shuffle(answer)[:MAX_ANSWER]
        needed = self.needed() if may_bootstrap and answer else []
        if Exemption.HIDDEN_CLUSTER.covers(needed and not {*answer} & {*needed}):
            answer = [needed[0], *answer[: MAX_ANSWER - 1 if self.is_truncating else None]]
        self.shown.update(answer)
        return answer

    def _cached(self, asker):
        rng = self._rng
        now_s = self._now_s()
        until_s, answer = self._caches.get(asker, (0, []))
        if now_s >= until_s:
            as_of_s = now_s - self.lag_s * rng.unit()
            listed = next(addresses for at_s, addresses in reversed(self._records) if at_s <= as_of_s)
            answer = [address for address in listed if not rng.happens(self.missing)]
            self._caches[asker] = now_s + 2 * self.lag_s * rng.unit(), answer
        return answer
