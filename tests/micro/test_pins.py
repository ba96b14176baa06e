"""The light and the button of a board, with pins that a test can see and press."""

import asyncio
import sys
from types import SimpleNamespace

from quorate.micro import pins


class Pin:
    """A pin as `machine.Pin`: called without a value it is read."""

    IN = OUT = PULL_UP = 1

    def __init__(self, number, mode, pull=None):
        PINS[number] = self
        self.value = 1
        self.shown = asyncio.Queue()

    def __call__(self, value=None):
        if value is not None:
            self.shown.put_nowait(value)
        return self.value


PINS = {}


def test_led_indicates_the_leader_and_a_button_press_stores_the_member_id(monkeypatch):
    monkeypatch.setitem(sys.modules, "machine", SimpleNamespace(Pin=Pin))
    monkeypatch.setattr(asyncio, "sleep", lambda seconds, sleep=asyncio.sleep: sleep(0))

    async def main():
        stored = asyncio.Queue()

        async def put(key, value):
            stored.put_nowait((key, value))

        node = SimpleNamespace(id="a", role=SimpleNamespace(leader=None))
        board, named = SimpleNamespace(node=node, put=put, is_leader=False), {"led": 2, "button": 0}
        tasks = [
            asyncio.create_task(pins.show_role(board, pins.claim(named, "led"))),
            asyncio.create_task(pins.propose_on_press(board, pins.claim(named, "button"))),
        ]
        while PINS[2].shown.qsize() < 8:
            await asyncio.sleep(0)
        assert [PINS[2].shown.get_nowait() for _ in range(8)].count(True) == 4  # quick flashes
        assert stored.empty()
        node.role.leader, board.is_leader = "a", True
        PINS[0].value = 0
        assert await asyncio.wait_for(stored.get(), 10) == ("button", "a")
        while not PINS[2].shown.empty():
            PINS[2].shown.get_nowait()
        assert [await PINS[2].shown.get() for _ in range(40)] == [True] * 40  # steady
        for task in tasks:
            task.cancel()

    asyncio.run(main())
