"""A deployment of `ops/terraform` on mock AWS."""

import json

from tests.docs.pages import CHECKOUT
from tests.terraform.aws import REGION
from tests.terraform.tools import Terraform

NAME = "prod"
PARAMETERS = f"/quorate/{NAME}"  # others may have secrets below /prod
MEMBERS = {"n1": "a", "n2": "b", "n3": "c"}
# Moto reads no conditions, and would refuse everything because the real policy refuses what is not encrypted.
POLICY = {
    "Version": "2012-10-17",
    "Statement": [
        {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::*/bundles/*"}
    ],
}


class Cluster:
    """What Terraform has made, as boto3 sees it."""

    def __init__(self, aws, folder, variables, checkout=CHECKOUT):
        self.aws = aws
        self.terraform = Terraform(folder, aws.environment, checkout)
        root = self.terraform.root
        (root / "test_override.tf.json").write_text(json.dumps(self.aws.provider()), encoding="utf-8")
        bucket = {"aws_s3_bucket_policy": {"this": {"policy": json.dumps(POLICY)}}}
        (root / "modules" / "cluster" / "test_override.tf.json").write_text(json.dumps({"resource": bucket}))
        (root / "terraform.tfvars").write_text(f'name = "{NAME}"\nregion = "{REGION}"\n{variables}\n', encoding="utf-8")

    def change(self, command, *arguments, **settings):
        return self.terraform.run(command, "-auto-approve", "-no-color", "-parallelism=20", *arguments, **settings)

    def machines(self):
        """Those that run, by member."""
        found = self.aws.ask("ec2", "describe_instances")["Reservations"]
        machines = [machine for reservation in found for machine in reservation["Instances"]]
        return {named(machine): machine for machine in machines if machine["State"]["Name"] == "running"}

    def volumes(self):
        """The volumes of members, by member."""
        found = self.aws.ask("ec2", "describe_volumes")["Volumes"]
        return {named(volume): volume for volume in found if named(volume) in MEMBERS}

    def records(self):
        """The addresses that the private zone has for members."""
        [zone] = self.aws.ask("route53", "list_hosted_zones")["HostedZones"]
        found = self.aws.ask("route53", "list_resource_record_sets", HostedZoneId=zone["Id"])["ResourceRecordSets"]
        return {
            each["Name"].partition(".")[0]: each["ResourceRecords"][0]["Value"] for each in found if each["Type"] == "A"
        }

    def target_groups(self):
        return self.aws.ask("elbv2", "describe_target_groups")["TargetGroups"]

    def parameters(self):
        found = self.aws.ask("ssm", "get_parameters_by_path", Path=PARAMETERS, Recursive=True)["Parameters"]
        return {each["Name"].removeprefix(f"{PARAMETERS}/"): each["Value"] for each in found}


def named(resource):
    """The member whose name the resource has."""
    tags = {tag["Key"]: tag["Value"] for tag in resource.get("Tags", ())}
    return tags.get("Name", "").removeprefix(f"{NAME}-")
