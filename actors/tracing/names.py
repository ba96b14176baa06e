"""What spans call the store's operations."""

from quorate.raft.machines import kv_commands as store
from quorate.raft.machines import kv_updates

COMMAND = "quorate.command"  # the attribute that has the name
UNKNOWN = "unknown"

_OF_STORE = {
    store.PUT: "put",
    store.GET: "get",
    store.DELETE: "delete",
    store.CAS: "cas",
    store.TRANSACTION: "transaction",
    store.GRANT: "grant lease",
    store.KEEP_ALIVE: "renew lease",
    store.REVOKE: "revoke lease",
    store.RANGE: "range",
    store.DELETE_RANGE: "delete range",
    store.SET_QUOTA: "set quota",
    store.LEASES: "leases",
    store.USAGE: "usage",
}
_UPDATES = {
    kv_updates.INCREMENT: "incr",
    kv_updates.SET_TTL: "expire",
    kv_updates.HIT: "hit",
    kv_updates.SLIDING_HIT: "hit",
    kv_updates.USE: "use",
}


def store_operation(request: bytes) -> str:
    """Return the name of a command or a query, which never includes a key or a value."""
    if request.startswith(store.QUEUE_PREFIX):
        return "queue"
    if request.startswith(store.GET_USED):
        return "get"
    if request.startswith(store.UPDATE_PREFIX):
        return _UPDATES.get(request[2], UNKNOWN)
    return _OF_STORE.get(request[0], UNKNOWN)
