"""A board's LED and button. `main.py` imports this only if the settings name their pins."""

import asyncio

from raft import const

from .board import Board

_LOOK_MS = const(50)  # polling interval


def serve(board: Board, pins) -> "list[asyncio.Task[None]]":
    """Return the tasks that drive the configured GPIO pins."""
    import machine  # type: ignore[import-not-found]

    tasks = []
    if "led" in pins:
        tasks.append(asyncio.create_task(show_role(board, machine.Pin(pins["led"], machine.Pin.OUT))))
    if "button" in pins:
        button = machine.Pin(pins["button"], machine.Pin.IN, machine.Pin.PULL_UP)
        tasks.append(asyncio.create_task(propose_on_press(board, button)))
    return tasks


async def show_role(board: Board, light) -> None:
    """Show the member's Raft role on the LED."""
    count = 0
    while True:
        count = (count + 1) % 40
        if board.node.role.leader is None:
            light(count % 4 < 2)
        else:
            light(board.node.role.leader == board.node.id or count < 2)
        await asyncio.sleep(_LOOK_MS / 1000)


async def propose_on_press(board: Board, button) -> None:
    """Write this board's id to the key `button` whenever the button is pressed."""
    was_up = True
    while True:
        is_up = bool(button())
        if was_up and not is_up:
            try:
                await board.put("button", board.node.id)
            except Exception as error:
                print("button:", error)
        was_up = is_up
        await asyncio.sleep(_LOOK_MS / 1000)
