"""The HTTP gateway: an ordinary client that serves a cluster as HTTP and JSON. Start reading at `app`.

The modules of this package need the extra `gateway`.
"""
