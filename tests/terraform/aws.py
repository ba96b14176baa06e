"""A mock AWS on the loopback interface, and the guards that keep requests from going anywhere else."""

import json
import os
import subprocess
from http.client import HTTPConnection

from tests.support.daemons import free_ports
from tests.support.waiting import until
from tests.terraform.tools import FETCHED, HERE

REGION = "eu-central-1"
SERVICES = (
    *("cloudwatch", "cloudwatchlogs", "ec2", "elbv2", "iam", "kms", "route53", "s3", "sns", "ssm", "sts"),
    *("resourcegroupstaggingapi", "servicequotas"),
)
DEBIAN = "136693071363"
NOWHERE = "http://127.0.0.1:9"  # a port that nobody listens on


def image(number):
    """An image as moto describes it."""
    return {
        "ami_id": f"ami-0000000000000000{number}",
        "name": f"debian-12-arm64-2026010{number}-1",
        "description": "Debian 12",
        "owner_id": DEBIAN,
        "public": True,
        "virtualization_type": "hvm",
        "architecture": "arm64",
        "state": "available",
        "platform": None,
        "image_type": "machine",
        "hypervisor": "xen",
        "root_device_name": "/dev/xvda",
        "root_device_type": "ebs",
        "sriov": "simple",
        "creation_date": f"2026-01-0{number}T00:00:00.000Z",
    }


class Aws:
    """A server of moto, and boto3 to ask it.

    Args:
        folder: for its files.

    Attributes:
        environment: the variables with which programs ask it, and cannot ask anything else: what goes to other
            addresses goes to a proxy that does not exist.
    """

    def __init__(self, folder):
        [port] = free_ports(1)
        self._port = port
        self.url = f"http://127.0.0.1:{port}"
        proxies = dict.fromkeys(("HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"), NOWHERE)
        self.environment = {
            **{name: value for name, value in os.environ.items() if not name.startswith("AWS_")},
            **proxies,
            "NO_PROXY": "127.0.0.1",
            "no_proxy": "127.0.0.1",
            "AWS_ENDPOINT_URL": self.url,
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_DEFAULT_REGION": REGION,
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        }
        images = folder / "images.json"
        images.write_text(json.dumps([image(1)]), encoding="utf-8")
        programs = FETCHED / "moto" / "bin"
        with open(folder / "moto.log", "w", encoding="utf-8") as log:
            self._server = subprocess.Popen(
                [programs / "moto_server", "-H", "127.0.0.1", "-p", str(port)],
                env={**self.environment, "MOTO_AMIS_PATH": str(images)},
                stdout=log,
                stderr=log,
            )
        self._boto3 = subprocess.Popen(
            [programs / "python", HERE / "ask.py"],
            env=self.environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        until(self._answers, "does moto answer", timeout=60)

    def close(self):
        for process in (self._boto3, self._server):
            process.terminate()
            process.communicate(timeout=30)

    def ask(self, service, operation, **arguments):
        """What boto3 returns for an operation."""
        print(json.dumps([service, operation, arguments]), file=self._boto3.stdin, flush=True)
        return json.loads(self._boto3.stdout.readline())

    def provider(self):
        """Settings of Terraform's provider that override those of the project."""
        return {
            "provider": {
                "aws": {
                    "endpoints": [dict.fromkeys(SERVICES, self.url)],
                    "http_proxy": self.url,  # S3 Control puts the account in front of the endpoint's host
                    "max_retries": 2,
                    "s3_use_path_style": True,
                    "skip_credentials_validation": True,
                    "skip_metadata_api_check": True,
                }
            }
        }

    def _answers(self):
        connection = HTTPConnection("127.0.0.1", self._port, timeout=5)
        try:
            connection.request("GET", "/moto-api/")
            return connection.getresponse().status == 200
        except OSError:
            return False
        finally:
            connection.close()
