"""Takes the place of examples/web/tickets.py. It records each sale and each job, so one that is doubled shows."""

import time
from contextlib import asynccontextmanager

from fastapi import FastAPI, responses

from quorate import Machine, Member, Queue, QuorateError, command, error_response, query

PRICE = 0  # each release raises it
JOB_S = 0.5  # so that jobs are running at every stop


class Tickets(Machine):
    sales: list[tuple[str, int]]
    deliveries: list[str]

    @command
    def sell(self, order: str) -> int:
        self.sales.append((order, PRICE))
        return PRICE

    @command
    def deliver(self, order: str) -> None:
        self.deliveries.append(order)

    @query
    def books(self) -> tuple[list[tuple[str, int]], list[str]]:
        return self.sales, self.deliveries


member = Member(Tickets)
orders = Queue(member, "orders", str)


@orders.worker(concurrency=4)
def deliver(job):
    member.calls.deliver(job.value, timeout=60)
    time.sleep(JOB_S)


@asynccontextmanager
async def lifespan(app):
    with member:
        yield


app = FastAPI(lifespan=lifespan)
app.add_exception_handler(QuorateError, lambda _, error: responses.Response(*error_response(error)))
app.add_api_route("/readyz", lambda: responses.JSONResponse(member.why_not_ready, 200 if member.ready else 503))
app.add_api_route("/livez", lambda: responses.Response(status_code=503 if member.failure else 200))
app.add_api_route("/tickets/books", lambda: member.calls.books(timeout=60))
app.add_api_route("/tickets/backlog", lambda: orders.length(timeout=60))


@app.post("/tickets/{order}")
def sell(order: str) -> int:
    price = member.calls.sell(order)
    orders.put(order)
    return price
