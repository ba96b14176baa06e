"""The work queue, built on the store's public calls. `stored` has its keys, `worker` takes jobs, `queue` is the API."""
