"""One S3 server for all tests, and a bucket for each."""

import os

import pytest

from tests.bucket.server import S3Server


@pytest.fixture(scope="session")
def s3_server():
    with S3Server() as server:
        yield server


@pytest.fixture
def bucket(s3_server, monkeypatch):
    """A `ServedBucket`, whose AWS_ variables replace those of this process. QUORATE_BUCKET is left unset."""
    bucket = s3_server.bucket()
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    for name, value in bucket.environment().items():
        if name != "QUORATE_BUCKET":
            monkeypatch.setenv(name, value)
    yield bucket
    bucket.close()
