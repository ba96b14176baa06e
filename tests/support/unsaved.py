"""A daemon whose backups do not reach its bucket."""

from contextlib import contextmanager

from tests.bucket.server import error_reply
from tests.support.daemons import bootstrapper, ready


@contextmanager
def never_backed_up(folder, bucket):
    """A cluster of one that has added the bucket. The store refuses its backups until `bucket.fault` is cleared."""

    def refuse_backups(request, forward):
        is_upload = request.method == "PUT" and request.path.endswith(".backup")
        return error_reply(403, "AccessDenied") if is_upload else forward(request)

    bucket.fault = refuse_backups
    daemon = bootstrapper(folder)
    try:
        ready(daemon.start()).stop()
        yield ready(daemon.start(environment=bucket.environment()))
    finally:
        daemon.close()
