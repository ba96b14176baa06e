from tests.support.local_fixtures import cluster, nothing_left_behind, time_lapse
from tests.support.logs import logged

__all__ = ["cluster", "logged", "nothing_left_behind", "time_lapse"]
