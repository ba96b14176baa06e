import pytest

from tests.support.socket_fixtures import closing, nothing_left_behind

__all__ = ["closing", "nothing_left_behind"]

pytest.register_assert_rewrite("tests.upgrade.journal", "tests.upgrade.stored")
