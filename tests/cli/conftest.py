from tests.cli.services import service
from tests.support.logs import logged
from tests.support.socket_fixtures import client, closing, endpoints, nothing_left_behind, pair

__all__ = ["client", "closing", "endpoints", "logged", "nothing_left_behind", "pair", "service"]
