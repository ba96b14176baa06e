"""One interface over the blocking and async clients, so that each test covers both."""

import asyncio
import inspect
from types import SimpleNamespace

import gevent
from gevent import monkey

from quorate import AsyncClient, Client

Thread = monkey.get_original("threading", "Thread")


class InAsyncio:
    """An asyncio client on a loop in a thread of its own; its calls wait by gevent, for the nodes of the test."""

    def __init__(self, *arguments, **settings):
        async def make():
            return AsyncClient(*arguments, **settings)

        self.loop = asyncio.new_event_loop()
        self.problems = []  # what only the loop sees
        self.loop.set_exception_handler(lambda loop, context: self.problems.append(context))
        self._thread = Thread(target=self.loop.run_forever, daemon=True)
        self._thread.start()
        try:
            self.client = self.run(make())
        except Exception:
            self._stop()
            raise

    def __getattr__(self, name):
        return self._blocking(getattr(self.client, name))

    @property
    def cluster(self):
        admin = self.client.cluster
        return SimpleNamespace(**{name: self._blocking(getattr(admin, name)) for name in dir(admin)})

    def _blocking(self, found):
        if not inspect.iscoroutinefunction(found):
            return found
        return lambda *arguments, **settings: self.run(found(*arguments, **settings))

    def run(self, coroutine):
        """What a coroutine on the loop of the client returns."""
        future = asyncio.run_coroutine_threadsafe(coroutine, self.loop)
        while not future.done():
            gevent.sleep(0.001)
        return future.result()

    def close(self):
        if self.loop.is_running():
            self.run(self.client.close())
            left = self.run(_others())
            self._stop()
            assert (left, self.problems) == ([], [])

    def _stop(self):
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join()
        self.loop.close()


async def _others():
    return [str(task) for task in asyncio.all_tasks() if task is not asyncio.current_task()]


FRONT_ENDS = {"gevent": Client, "asyncio": InAsyncio}
