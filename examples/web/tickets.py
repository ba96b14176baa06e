"""A FastAPI service that sells each ticket once. docs/deploy.md runs it on hosts, with Compose and on Kubernetes."""

from contextlib import asynccontextmanager

from fastapi import FastAPI, responses

from quorate import Machine, Member, QuorateError, command, error_response


class Tickets(Machine):
    sold: int

    @command
    def sell(self) -> int:
        self.sold += 1
        return self.sold


member = Member(Tickets)  # its settings come from QUORATE_ variables


@asynccontextmanager
async def lifespan(app):
    with member:  # the server listens once the member is ready, and finishes its requests before the handover
        yield


app = FastAPI(lifespan=lifespan)
app.add_exception_handler(QuorateError, lambda _, error: responses.Response(*error_response(error)))
app.add_api_route("/readyz", lambda: responses.JSONResponse(member.why_not_ready, 200 if member.ready else 503))
app.add_api_route("/livez", lambda: responses.Response(status_code=503 if member.failure else 200))


@app.post("/tickets")
def sell() -> int:
    return member.calls.sell()


if __name__ == "__main__":  # a one-off command: QUORATE_GUEST=1 python -m tickets
    with member:
        print(sell())
