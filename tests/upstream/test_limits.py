"""The storage, strategy and concurrency tests of `limits`, blocking and for asyncio."""

import pytest

from tests.upstream.projects import LIMITS

FILES = (
    "test_storage.py",
    "test_strategy.py",
    "aio/test_storage.py",
    "aio/test_strategy.py",
    "integration/test_concurrency.py",
)
EXCLUDED = {"TestBaseStorage|TestStorageErrors": "they test the base classes with their own stubs, and take no storage"}


@pytest.mark.contract("J5")
def test_limits_own_tests_pass():
    files = [LIMITS.source / "tests" / file for file in FILES]
    LIMITS.run("-p", "limits_storages", "--disable-warnings", *files, excluded=EXCLUDED, at_least=58)
