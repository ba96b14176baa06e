from fastapi import FastAPI, Response

from quorate import AsyncMember, AsyncQueue, Machine, QuorateError, command, error_response


class Tickets(Machine):  # shared state: the same at every replica, and on their disks
    sold: int

    @command
    def sell(self) -> int:
        self.sold += 1
        return self.sold


member = AsyncMember(Tickets)
mail = AsyncQueue(member, "mail", str)
app = FastAPI(lifespan=member.lifespan)
app.add_exception_handler(QuorateError, lambda _, error: Response(*error_response(error)))


@app.post("/tickets")
async def buy():
    number = await member.calls.sell()  # takes effect once, even across a failover
    try:
        await mail.put(f"ticket {number}")
    except QuorateError:  # the ticket is sold, so the buyer must not try again
        return {"ticket": number, "warning": "the mail may not arrive"}
    return {"ticket": number}


@mail.worker()  # a job: if its replica dies, another runs it
async def send(job):
    print("sending", job.value, flush=True)


@member.cron("0 9 * * *")  # a schedule: runs in one process of the cluster
async def remind(tick):
    await mail.put(f"the programme for {tick.at.date()}")
