"""The client: `Client` for threads and gevent, `AsyncClient` for asyncio. `Member` and `LocalCluster` build on it.

Each call is written once, as a coroutine, in `store` or `admin`. `AsyncClient` awaits these coroutines, and `Client`
runs them on gevent, where they block the greenlet instead of suspending. `dispatch` takes a call to the thread of the
`core`, which numbers and retries it. The core reaches the members through `links`; a client's are its `connections`.
"""
