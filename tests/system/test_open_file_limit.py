"""Raising the limit of open files."""

import pytest

from quorate.system import processes


@pytest.mark.posix
def test_limit_is_raised_where_the_kernel_allows_less_than_the_hard_limit(monkeypatch):
    import resource

    limits = [256, resource.RLIM_INFINITY]  # as on macOS

    def set_limits(kind, wanted):
        if wanted[0] > 24_576:
            raise ValueError("current limit exceeds maximum limit")
        limits[:] = wanted

    monkeypatch.setattr(resource, "getrlimit", lambda kind: limits)
    monkeypatch.setattr(resource, "setrlimit", set_limits)

    processes.raise_open_file_limit(65_536)

    assert limits == [10_240, resource.RLIM_INFINITY]
