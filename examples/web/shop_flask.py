"""A Flask service whose hosts are the cluster. All processes of a host share one member.

QUORATE_DEV=1 flask --app examples/web/shop_flask run --debug --port 8000
curl -X POST 127.0.0.1:8000/sales/tea

In production, set QUORATE_NAME, QUORATE_PEERS, QUORATE_DATA_DIR and QUORATE_SECRET instead of QUORATE_DEV.
"""

from flask import Flask
from shop import Shop

from quorate import Member, QuorateError, error_response

member = Member(Shop)
member.start()  # it hands over when the process exits
app = Flask(__name__)
app.register_error_handler(QuorateError, error_response)


@app.post("/sales/<item>")
def buy(item):
    return {"sold": member.calls.buy(item)}  # in any worker; applied exactly once


@app.get("/sales/<item>")
def sold(item):
    return {"sold": member.local.sold(item)}  # a local read needs no majority


@app.get("/livez")
def live():
    failure = member.failure  # a failed member stays down until the service restarts
    return (str(failure), 503) if failure else "ok"
