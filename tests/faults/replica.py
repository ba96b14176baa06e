"""One replica of the service in `service.py`: uvicorn tests.faults.replica:app

It appends what its leader-only job does to the file that EVENTS names. It also records a tick whenever its event loop
has slept for `TICK_S`. A stalled process records none, so ticks measure only the time in which it could have acted.
"""

import asyncio
import logging
from contextlib import asynccontextmanager, suppress

from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse

from quorate import AsyncMember, NotAppliedHere, OutcomeUnknown, ReadFailed, Unavailable
from quorate.actors.supervision.state_lock import BUSY
from tests.faults.ledger import Ledger, record

TICK_S = 0.05


async def tick():
    while True:
        await asyncio.sleep(TICK_S)
        record("tick")


@asynccontextmanager
async def lifespan(_):
    ticking = asyncio.create_task(tick())
    async with member:
        yield
    ticking.cancel()


logging.basicConfig(level=logging.INFO, format="%(levelname)s %(asctime)s %(message)s")
# Snapshots are frequent, so that a replica that has been away needs one.
member = AsyncMember(Ledger, wait_ready=False, snapshot_entries=300, snapshot_tail_entries=30)
app = FastAPI(lifespan=lifespan)


@member.while_leader
async def job(lead):
    """Never looks at `lead.lost`, so only cancellation ends it."""
    record("start", lead.token)
    try:
        while True:
            with suppress(Unavailable, OutcomeUnknown, NotAppliedHere):
                await member.calls.fence(lead.token)
            await asyncio.sleep(0.2)
    finally:
        record("end", lead.token)


@app.get("/ready")
async def ready():
    return JSONResponse(member.why_not_ready, 200 if member.ready else 503)


@app.post("/{name}")
async def call(name: str, request: Request):
    """Make a call, and follow a write with a local read of its key."""
    arguments = await request.json()
    try:
        result = await getattr(member.calls, name)(**arguments)
    except Unavailable as error:
        return JSONResponse(str(error), 503)
    except (OutcomeUnknown, NotAppliedHere) as error:
        return JSONResponse(str(error), 504)
    try:
        local = member.local.get(arguments["key"]) if "value" in arguments else None
    except ReadFailed as error:
        if BUSY not in str(error):
            raise
        return JSONResponse(str(error), 504)  # the process was paused while this read waited for the state's lock
    return JSONResponse({"result": result, "local": local})
