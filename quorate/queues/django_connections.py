"""Renews Django's database connections around a job, as Django does around a request.

This sends no request signals, because their other receivers expect a request.
"""

from __future__ import annotations

from contextlib import AsyncExitStack
from contextvars import ContextVar

from asgiref.sync import ThreadSensitiveContext, sync_to_async
from django import db

_cleanup: ContextVar[AsyncExitStack | None] = ContextVar("cleanup", default=None)


async def before(*, is_async: bool, is_borrowed: bool) -> None:
    """Make sure that a job inherits no connection that is known to be broken."""
    if is_async and is_borrowed:
        await sync_to_async(_close_broken)()
    elif is_borrowed:
        _close_broken()
    elif is_async:
        # Like an ASGI request, the job gets a thread for its queries. In the default thread, which all tasks share,
        # the end of one job would close the cursors of the others.
        cleanup = AsyncExitStack()
        await cleanup.enter_async_context(ThreadSensitiveContext())
        cleanup.push_async_callback(sync_to_async(db.connections.close_all))
        _cleanup.set(cleanup)
    else:
        db.reset_queries()
        db.close_old_connections()


async def after(*, is_async: bool, is_borrowed: bool) -> None:
    """Close the connections that should not outlive a job."""
    if is_borrowed:
        return
    if not is_async:
        db.close_old_connections()
    elif cleanup := _cleanup.get():
        await cleanup.aclose()


def _close_broken() -> None:
    """Leave alone what the code around a `take` block may rely on: a working connection, and any transaction."""
    for connection in db.connections.all(initialized_only=True):
        is_in_transaction = connection.in_atomic_block or not connection.autocommit
        if connection.connection is None or is_in_transaction or not connection.errors_occurred:
            continue
        if connection.is_usable():
            connection.errors_occurred = False
        else:
            connection.close()
