"""Concurrent clients that record a history while a fault happens."""

import random
from functools import partial

CLIENTS = 4
LEAST = 20  # operations of each client
PAUSE_S = 0.005  # between two of them, so that there are not too many to check


def work(cluster, history, key, trouble, least=LEAST):
    """Lets clients write and read three keys; trouble comes up in the midst of it, and they go on for a while."""
    names = [f"{key} {number}" for number in range(3)]
    over = []
    done = [0] * CLIENTS

    def client_at_work(number, client):
        chance = random.Random(number)
        after = 0
        while done[number] < least or after < least // 2:
            name = chance.choice(names)
            value = f"{number}.{done[number]}"
            match chance.randrange(6):
                case 0 | 1:
                    client.put(name, value)
                case 2:
                    client.cas(name, client.get(name), value)
                case 3:
                    client.delete(name)
                case 4:
                    client.get_stale(name)
                case _:
                    client.get(name)
            done[number] += 1
            after += bool(over)
            cluster.sleep(PAUSE_S)

    def trouble_in_between():
        cluster.wait_until(lambda: sum(done) >= least, "some of it is done")
        trouble()
        over.append(True)

    cluster.together(
        trouble_in_between, *[partial(client_at_work, number, history.client()) for number in range(CLIENTS)]
    )
    final = history.client()
    for name in names:
        final.get(name)
    assert history.acknowledged >= CLIENTS * least // 2
