"""Draws docs/failover.svg, the picture in the README: `python docs/site/failover.py`.

It simulates a `Tickets` machine with one seed after another, until a leader crashes and the
failover fits the picture. Every bar, message and result comes from that run's trace (see docs/trace.md).
"""

from collections.abc import Iterator
from html import escape
from pathlib import Path
from typing import Any, NamedTuple

from quorate import Machine, Simulation, command

Event = dict[str, Any]

DOCS = Path(__file__).resolve().parents[1]
MAX_SEEDS = 100
MARGIN_US = 230_000  # shown before the crash and after the delayed call returns
WIDTH, HEIGHT, LEFT, RIGHT = 860, 290, 66, 840
LANES = {"client": 62, "n1": 116, "n2": 162, "n3": 208}
AXIS = 238
ROLES = {"leader": "#0b7a5c", "candidate": "#e69f00", "follower": "#cfd8e0", "down": "#f6cfcb"}
MESSAGES = {"Append": "#0969da", "PreVoteRequest": "#b26a00", "VoteRequest": "#b26a00"}


class Tickets(Machine):
    """Sells numbered tickets."""

    owners: list[str]

    @command
    def buy(self, name: str) -> int:
        """Return the number of the next ticket."""
        self.owners.append(name)
        return len(self.owners)


class Failover(NamedTuple):
    """A simulated run, and the part of it to draw."""

    seed: int
    events: list[Event]
    crash: Event
    start: int
    end: int

    def x(self, at: int) -> float:
        """Return the horizontal position of a virtual time, clipped to the picture."""
        share = (at - self.start) / (self.end - self.start)
        return round(LEFT + (RIGHT - LEFT) * min(max(share, 0), 1), 1)

    def shown(self, kind: str) -> list[Event]:
        """Return the events of one kind that fall within the picture."""
        return [event for event in self.events if event["event"] == kind and self.start <= event["at"] <= self.end]


def simulate(seed: int) -> list[Event]:
    """Run `Tickets` with one client and crashes as the only fault; return the trace without its header."""

    def customer(client: Any) -> Iterator[Any]:
        tickets = Tickets.on(client)
        while True:
            yield tickets.buy(client.name)
            yield client.sleep(0.08)

    trace: list[Event] = []
    Simulation(
        seed,
        nodes=3,
        faults="crash",
        seconds=5,
        trace=trace.append,
        climate="hostile",  # frequent crashes
        machine=Tickets,
        clients=[customer],
        second_process=False,
    ).run().check()
    return trace[1:]


def roles(events: list[Event], node: str) -> Iterator[tuple[int, int, str, int]]:
    """Yield (start, end, role, term) for each period in which a member had one role."""
    since, role, term = 0, "down", 0
    for event in events:
        if event["event"] in ("start", "state", "crash") and event["node"] == node:
            new = "down" if event["event"] == "crash" else event.get("role", role).removeprefix("pre-")
            if new != role:
                yield since, event["at"], role, term
                since, role = event["at"], new
            term = event.get("term", term)
    yield since, events[-1]["at"], role, term


def calls(events: list[Event]) -> Iterator[tuple[Event, Event]]:
    """Pair each of the client's calls with its return."""
    return zip(*([event for event in events if event["event"] == kind] for kind in ("call", "return")), strict=False)


def find_failover() -> Failover:
    """Return the first run in which the crash of a leader, and nothing else, delays a call."""
    for seed in range(MAX_SEEDS):
        events = simulate(seed)
        for crash in (event for event in events if event["event"] == "crash"):
            at, periods = crash["at"], list(roles(events, crash["node"]))
            led = any(role == "leader" and start < at - MARGIN_US and end == at for start, end, role, _ in periods)
            returned = [done["at"] for _, done in calls(events) if done["at"] > at]
            if not (led and returned and 200_000 < returned[0] - at < 900_000):
                continue
            run = Failover(seed, events, crash, at - MARGIN_US, returned[0] + MARGIN_US)
            stayed_down = any(start == at and end > returned[0] for start, end, _, _ in periods)
            results = [event for event in run.shown("return") if "result" in event]
            if stayed_down and run.shown("crash") == [crash] and len(results) >= 4 and results[0]["at"] < at:
                return run
    raise SystemExit(f"none of the first {MAX_SEEDS} seeds has a failover that fits the picture: raise MAX_SEEDS")


def text(x: float, y: float, words: str, anchor: str = "start", color: str = "#1f2328") -> str:
    """Return a label, vertically centered on `y`."""
    return f'<text x="{x:g}" y="{y + 4:g}" text-anchor="{anchor}" fill="{color}">{escape(words)}</text>'


def bar(left: float, right: float, y: float, color: str) -> str:
    """Return a bar, vertically centered on `y`."""
    return f'<rect x="{left:g}" y="{y - 9:g}" width="{max(right - left, 2):g}" height="18" fill="{color}"/>'


def line(x1: float, y1: float, x2: float, y2: float, color: str) -> str:
    """Return a line."""
    return f'<path d="M{x1:g} {y1:g}L{x2:g} {y2:g}" stroke="{color}"/>'


def draw_messages(run: Failover) -> Iterator[str]:
    """Draw the appends and vote requests that were delivered."""
    sent = {event["id"]: event for event in run.shown("send") if event["message"]["type"] in MESSAGES}
    for delivery in run.shown("deliver"):
        if send := sent.get(delivery["id"]):
            color, x, y = MESSAGES[send["message"]["type"]], run.x(delivery["at"]), LANES[send["to"]]
            y += 11 if LANES[send["node"]] > y else -11
            yield line(run.x(send["at"]), LANES[send["node"]], x, y, color)
            yield f'<circle cx="{x:g}" cy="{y}" r="2" fill="{color}"/>'


def draw_members(run: Failover) -> Iterator[str]:
    """Draw each member's roles."""
    for node in ("n1", "n2", "n3"):
        for start, end, role, term in roles(run.events, node):
            left, right, y = run.x(start), run.x(end), LANES[node]
            if left < right:
                yield bar(left, right, y, ROLES[role])
            if right - left > 100 and role == "leader":
                yield text(left + 6, y, f"leader, term {term}", color="#fff")
            elif right - left > 100 and role == "down":
                yield text(left + 6, y, "crashed", color="#a40e26")


def draw_client(run: Failover) -> Iterator[str]:
    """Draw each call from start to return, with its result."""
    y = LANES["client"]
    yield line(LEFT, y, RIGHT, y, ROLES["follower"])
    yield text(LEFT - 10, y - 20, "ticket", "end")
    for call, done in calls(run.events):
        if run.start <= done["at"] <= run.end:
            left, right = run.x(call["at"]), run.x(done["at"])
            yield bar(left, right, y, "#6639ba")
            yield text(right, y - 20, done["result"], "middle")
            if right - left > 250:
                took_ms = (done["at"] - call["at"]) // 1000
                yield text((left + right) / 2, y, f"buy() is retried, and returns after {took_ms} ms", "middle", "#fff")


def draw_frame(run: Failover) -> Iterator[str]:
    """Draw the title, the lane names, the time axis and the legend."""
    gray = "#59636e"
    yield text(
        LEFT,
        18,
        f"The leader crashes, and the client retries until there is a new one (simulator, seed {run.seed})",
        color=gray,
    )
    for name, y in LANES.items():
        yield text(LEFT - 10, y, name, "end")
    yield line(LEFT, AXIS, RIGHT, AXIS, gray)
    for ms in range(-200, (run.end - run.crash["at"]) // 1000, 200):
        x = run.x(run.crash["at"] + ms * 1000)
        yield line(x, AXIS, x, AXIS + 4, gray) + text(x, AXIS + 13, f"{ms} ms", "middle", gray)
    x, y = LEFT, HEIGHT - 15
    for role, color in ROLES.items():
        yield bar(x, x + 18, y, color) + text(x + 24, y, role, color=gray)
        x += 110
    for name, kind in (("append", "Append"), ("vote request", "VoteRequest")):
        yield line(x, y, x + 18, y, MESSAGES[kind]) + text(x + 24, y, name, color=gray)
        x += 110


def draw(run: Failover) -> str:
    """Return the picture as SVG. It has a background of its own, so that it is legible on dark pages."""
    head = (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{HEIGHT}" viewBox="0 0 {WIDTH} {HEIGHT}" '
        'font-family="Helvetica, Arial, sans-serif" font-size="13">\n'
        '<rect width="100%" height="100%" rx="6" fill="#fff"/>'
    )
    return "\n".join([head, *draw_frame(run), *draw_messages(run), *draw_members(run), *draw_client(run), "</svg>\n"])


if __name__ == "__main__":
    (DOCS / "failover.svg").write_text(draw(find_failover()), encoding="utf-8")
