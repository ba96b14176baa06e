"""Calls AWS through boto3: each input line is [service, operation, arguments], and each output line a response.

It runs in moto's Python, so that the project does not need boto3.
"""

import json
import sys

import boto3

for line in sys.stdin:
    service, operation, arguments = json.loads(line)
    answer = getattr(boto3.client(service), operation)(**arguments)
    print(json.dumps(answer, default=str), flush=True)
