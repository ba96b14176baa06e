"""Lists threads, and runs actions in other threads while this one runs its greenlets and the clusters of the test."""

import threading

import gevent


def started_threads():
    """Return the threads that `threading` has started.

    It also lists each native thread from its first log record on, and a busy machine can cause a warning at any time.
    """
    return {thread for thread in threading.enumerate() if not isinstance(thread, threading._DummyThread)}


def directly(action):
    """What an action returns, or the error it raises."""
    try:
        return action()
    except Exception as error:
        return error


def in_threads(*actions):
    """The same for several actions at once, each in a thread of its own that does not use gevent."""
    found = [None] * len(actions)

    def keep(number, action):
        found[number] = directly(action)

    threads = [threading.Thread(target=keep, args=each) for each in enumerate(actions)]
    for thread in threads:
        thread.start()
    while any(thread.is_alive() for thread in threads):
        gevent.sleep(0.001)
    return found


def in_a_thread(action):
    """The same for one action."""
    return in_threads(action)[0]
