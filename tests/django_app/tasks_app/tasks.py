"""The tasks of the app `shop` in `test_tasks.py`."""

import asyncio
import os
import signal
import subprocess
import time
from pathlib import Path

from django.contrib.auth.models import User
from django.tasks import task

calls = []


@task
def echo(value):
    calls.append(value)
    return value


@task
def repeat(text, times):
    return text * times


@task
def fail(text, times):
    raise ValueError(text * times)


@task
def fail_at_first():
    calls.append(None)
    if len(calls) == 1:
        raise ValueError("card declined")


@task(takes_context=True)
def convert(context):
    """Run a program, which a signal to the process group ends."""
    if context.attempt == 1:
        subprocess.run(["sh", "-c", "touch attempt-1; exec sleep 600"], check=True)


@task
async def count_users():
    return await User.objects.acount()


@task(takes_context=True)
def hold(context):
    """Run until the test creates a file."""
    Path(f"attempt-{context.attempt}").touch()
    while not Path(f"release-{context.attempt}").exists():
        time.sleep(0.02)
    return os.getpid()


@task(takes_context=True)
def hold_after_ctrl_c(context):
    signal.raise_signal(signal.SIGINT)  # Windows, too, raises it outside the main thread
    return hold.func(context)


@task(takes_context=True)
async def use_executor(context):
    Path(f"attempt-{context.attempt}").touch()
    while context.attempt == 1:
        await asyncio.to_thread(time.sleep, 0.02)


@task(takes_context=True)
async def sleep(context):
    Path(f"sleep-{context.attempt}").touch()
    if context.attempt == 1:
        await asyncio.sleep(3600)


def undecorated(value):
    calls.append(value)
