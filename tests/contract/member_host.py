"""A program that embeds a member, and makes the calls that `members.py` sends it.

It takes the command line of `quorate serve`, and `--kind Member` or `--kind AsyncMember`. Each connection to the Unix
socket beside its data directory carries one pickled call, and its outcome. SIGTERM closes the member.
"""

import asyncio
import logging
import pickle
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from operator import attrgetter
from pkgutil import resolve_name

import quorate

THREADS = 16  # more than any test has clients


def keywords(options):
    """Turn `--data-dir x --join` into `{"data_dir": "x", "join": True}`."""
    return {
        option[2:].replace("-", "_"): True if value.startswith("--") else value
        for option, value in zip(options, [*options[1:], "--"], strict=True)
        if option.startswith("--")
    }


async def host(kind, machine, **settings):
    member = getattr(quorate, kind)(resolve_name(machine), wait_ready=False, **settings)

    def call(method, *args, **kwargs):
        return method(*args, **kwargs) if kind == "AsyncMember" else asyncio.to_thread(method, *args, **kwargs)

    async def serve(reader, writer):
        with closing(writer):
            method, args, kwargs = pickle.loads(await reader.read())
            try:
                outcome = await call(attrgetter(method)(member), *args, **kwargs)
            except quorate.QuorateError as error:
                outcome = error
            writer.write(pickle.dumps(outcome))

    loop, terminated = asyncio.get_running_loop(), asyncio.Event()
    loop.set_default_executor(ThreadPoolExecutor(THREADS))
    loop.add_signal_handler(signal.SIGTERM, terminated.set)
    await call(member.start)
    async with await asyncio.start_unix_server(serve, f"{settings['data_dir']}.socket"):
        await terminated.wait()
    await call(member.close)


if __name__ == "__main__":
    logging.basicConfig(level="INFO", format="%(asctime)s %(levelname)s %(message)s")
    asyncio.run(host(**keywords(sys.argv[1:])))
