from tests.support.local_fixtures import cluster, logged, nothing_left_behind, time_lapse

__all__ = ["cluster", "logged", "nothing_left_behind", "time_lapse"]
