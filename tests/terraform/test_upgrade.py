"""A deployment of the previous release upgrades on mock AWS without replacing a member."""

import json
import re
import shutil
from contextlib import closing

import pytest

from tests.terraform.aws import Aws
from tests.terraform.cluster import Cluster
from tests.terraform.tools import program
from tests.upgrade.releases import PREVIOUS, released

VARIABLES = """
members       = { n1 = 1, n2 = 2, n3 = 3 }
clients       = { ann = { key = "0123456789012345678901234567890123456789", roles = ["admin"] } }
client_cidrs  = ["10.72.0.0/16"]
cidr          = "10.80.0.0/24"
instance_type = "t4g.medium"
volume_gb     = 30
backup_days   = 7
log_days      = 14
alarm_email   = "ann@example.org"
"""
BUNDLE = {
    f"module.cluster.{name}"
    for name in ("terraform_data.bundle", "terraform_data.bundle_sha256", "aws_s3_object.bundle")
}
MEMBER_PARTS = re.compile(r"\.(aws_instance|aws_ebs_volume|aws_volume_attachment|aws_subnet|aws_route\w*association)\.")
ALARM = ".aws_cloudwatch_metric_alarm."


def plan(cluster):
    """The planned action for each resource that would change, such as `delete,create`."""
    assert "deprecated" not in cluster.terraform.run("plan", "-no-color", "-parallelism=20", "-out=plan").lower()
    changes = json.loads(cluster.terraform.run("show", "-json", "plan"))["resource_changes"]
    actions = {each["address"]: ",".join(each["change"]["actions"]) for each in changes}
    return {address: action for address, action in actions.items() if action not in ("no-op", "read")}


@pytest.mark.extended
def test_upgrade_replaces_only_the_bundle(tmp_path):
    program("terraform")
    with closing(Aws(tmp_path)) as aws:
        old = Cluster(aws, tmp_path / "old", VARIABLES, released(PREVIOUS).folder / "sources")
        with old.terraform.attached(provider=5):
            old.change("apply")
        new = Cluster(aws, tmp_path / "new", VARIABLES)
        shutil.copy(old.terraform.root / "terraform.tfstate", new.terraform.root)
        with open(new.terraform.root / "bundle.py", "a", encoding="utf-8") as packer:
            packer.write("# a new version\n")
        with new.terraform.attached(provider=5):
            plans = [plan(new)]
        with new.terraform.attached(provider=6):
            alarms = [address for address in new.terraform.run("state", "list").splitlines() if ALARM in address]
            new.terraform.run("state", "rm", *alarms)  # moto lacks the protocol that 6 uses for CloudWatch
            plans.append(plan(new))

    for actions in plans:
        assert {address for address, action in actions.items() if "delete" in action} == BUNDLE
        assert not [address for address in actions if MEMBER_PARTS.search(address)]
