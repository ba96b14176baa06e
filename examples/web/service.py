from fastapi import FastAPI, responses

from quorate import AsyncMember, Machine, QuorateError, command, error_response, query


class Flags(Machine):  # the replicated state: feature flags that expire
    until_ms: dict[str, float]
    token: int

    @command
    def enable(self, name: str, seconds: float) -> None:
        self.until_ms[name] = self.now_ms + 1000 * seconds

    @command
    def expire(self, token: int) -> None:
        if token >= self.token:  # ignore the job of a deposed leader
            self.token, self.until_ms = token, {name: ms for name, ms in self.until_ms.items() if ms > self.now_ms}

    @query
    def enabled(self) -> list[str]:
        return sorted(self.until_ms)


member = AsyncMember(Flags)  # its name, peers, directory and secret come from QUORATE_ variables
member.on_change(Flags.enabled)(lambda flags: print("flags:", flags, flush=True))
app = FastAPI(lifespan=member.lifespan)
app.add_exception_handler(QuorateError, lambda _, error: responses.Response(*error_response(error)))
app.add_api_route("/flags", lambda: member.local.enabled())  # a local read needs no majority
app.add_api_route("/livez", lambda: responses.Response(status_code=503 if member.failure else 200))


@app.put("/flags/{name}", status_code=204)
async def enable(name: str, seconds: float = 3600):
    await member.calls.enable(name, seconds)  # at any replica; applied exactly once


@member.while_leader  # starts on election, and is cancelled when leadership is lost
async def sweep(lead):
    while not await lead.lost.wait(1):
        await member.calls.expire(lead.token)
