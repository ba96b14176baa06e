"""Clients for a cluster on the network: `Client` for threads and gevent, `AsyncClient` for asyncio."""
