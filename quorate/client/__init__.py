"""The client: `Client` for threads and gevent, `AsyncClient` for asyncio.

Each call is written once, as a coroutine, in `kv_calls` or `admin`. `AsyncClient` awaits these coroutines. `Client` and
`LocalCluster` run them on gevent, where they block the greenlet instead of suspending. `dispatch` routes each call to a
core, which does the work: `client_core` over the network, `quorate.cluster.local_core` within the process.
"""
