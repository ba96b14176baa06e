"""The service of `orders.py` on asyncio, with aiohttp: `python examples/web/orders_asyncio.py HOST:PORT,... 8000`."""

import sys

from aiohttp import web

from quorate import AsyncClient, AsyncLock, QuorateError, error_response

routes = web.RouteTableDef()


@routes.post("/")
async def take(request):
    client, text = request.app["client"], await request.read()
    async with AsyncLock(client, "till") as till:  # one at a time; the end raises PlaceLost if it was lost
        number = int(await client.get("last order") or 0) + 1
        await till.txn().put("last order", str(number)).put(f"orders/{number}", text).commit()
    return web.Response(text=str(number))


@routes.get("/")
async def wait(request):
    async with await request.app["client"].watch(prefix="orders/") as orders:
        return web.Response(body=(await orders.next()).value)


@web.middleware
async def answer_errors(request, handler):
    try:
        return await handler(request)
    except QuorateError as error:
        body, status, headers = error_response(error)
        return web.Response(body=body, status=status, headers=headers)


async def connect(app):
    async with AsyncClient(sys.argv[1]) as app["client"]:
        yield


app = web.Application(middlewares=[answer_errors])
app.add_routes(routes)
app.cleanup_ctx.append(connect)
web.run_app(app, host="127.0.0.1", port=int(sys.argv[2]))
