"""Orders over the web, by threads or by greenlets in several processes. All share one client.

export ENDPOINTS=127.0.0.1:7201,127.0.0.1:7202,127.0.0.1:7203
python examples/web/orders.py 8000
gunicorn --preload --worker-class gevent --workers 2 examples.web.orders:service  # instead, also on port 8000

curl 127.0.0.1:8000  # waits for the next order
curl -d "two teas" 127.0.0.1:8000  # takes an order, and answers with its number
"""

import os
import sys
from http import HTTPStatus
from socketserver import ThreadingMixIn
from wsgiref.simple_server import WSGIServer, make_server

from quorate import Client, Lock, QuorateError, error_response

client = Client(os.environ["ENDPOINTS"])


def service(request, answer):
    status, headers = 200, {}
    try:
        if request["REQUEST_METHOD"] == "POST":
            text = request["wsgi.input"].read(int(request["CONTENT_LENGTH"]))
            with Lock(client, "till") as till:  # one at a time; the end raises PlaceLost if it was lost
                number = int(client.get("last order") or 0) + 1
                till.txn().put("last order", str(number)).put(f"orders/{number}", text).commit()
            body = str(number).encode()
        else:
            with client.watch(prefix="orders/") as orders:
                body = orders.next().value
    except QuorateError as error:
        body, status, headers = error_response(error)
    answer(f"{status} {HTTPStatus(status).phrase}", list(headers.items()))
    return [body]


if __name__ == "__main__":
    Server = type("Server", (ThreadingMixIn, WSGIServer), {})
    make_server("127.0.0.1", int(sys.argv[1]), service, Server).serve_forever()
