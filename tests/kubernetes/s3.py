"""A real S3 server that only the cluster's own network reaches: python -m tests.kubernetes.s3

For each line of its input, it prints as JSON the URL of an unused prefix, and the variables that lead to the server.
"""

import json
import sys

from tests.bucket.server import S3Server, environment
from tests.faults.lan import BRIDGE


def main():
    with S3Server() as server:
        for _ in sys.stdin:
            bucket = server.bucket(BRIDGE)
            print(json.dumps([bucket.url, environment(bucket.endpoint)]), flush=True)


if __name__ == "__main__":
    main()
