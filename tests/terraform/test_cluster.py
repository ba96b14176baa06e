"""A cluster is created, repaired and destroyed on mock AWS, using the commands from the manual."""

import base64
import gzip
import hashlib
import json
import shlex

import pytest

from tests.terraform.aws import REGION, Aws, image
from tests.terraform.tools import PACKED, Terraform, program

NAME = "prod"
PARAMETERS = f"/quorate/{NAME}"  # others may have secrets below /prod
MEMBERS = {"n1": "a", "n2": "b", "n3": "c"}
ANN = "0123456789012345678901234567890123456789"
# Moto reads no conditions, and would refuse everything because the real policy refuses what is not encrypted.
POLICY = {
    "Version": "2012-10-17",
    "Statement": [
        {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::*/bundles/*"}
    ],
}


class Cluster:
    """What Terraform has made, as boto3 sees it."""

    def __init__(self, folder):
        self.aws = Aws(folder)
        self.terraform = Terraform(folder / "checkout", self.aws.environment)
        root = self.terraform.root
        (root / "test_override.tf.json").write_text(json.dumps(self.aws.provider()), encoding="utf-8")
        bucket = {"aws_s3_bucket_policy": {"this": {"policy": json.dumps(POLICY)}}}
        (root / "modules" / "cluster" / "test_override.tf.json").write_text(json.dumps({"resource": bucket}))
        settings = {"name": NAME, "region": REGION, "clients": {"ann": {"key": ANN}}}
        (root / "terraform.tfvars.json").write_text(json.dumps(settings), encoding="utf-8")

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


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """A cluster that was just applied."""
    program("terraform")
    cluster = Cluster(tmp_path_factory.mktemp("cluster"))
    try:
        cluster.terraform.init()
        cluster.change("apply")
        yield cluster
    finally:
        cluster.aws.close()


def test_each_member_has_an_instance_and_a_volume_in_its_zone(cluster):
    machines, volumes = cluster.machines(), cluster.volumes()
    assert {id: machine["Placement"]["AvailabilityZone"] for id, machine in machines.items()} == {
        id: REGION + zone for id, zone in MEMBERS.items()
    }
    for id, machine in machines.items():
        assert machine["ImageId"] == image(1)["ami_id"]
        assert machine["MetadataOptions"]["HttpTokens"] == "required"
        assert machine["MetadataOptions"]["HttpPutResponseHopLimit"] == 1
        assert "KeyName" not in machine and "PublicIpAddress" not in machine
        [attached] = volumes[id]["Attachments"]
        assert attached["InstanceId"] == machine["InstanceId"] and not attached["DeleteOnTermination"]
        assert volumes[id]["Encrypted"] and volumes[id]["VolumeType"] == "gp3"
    assert cluster.records() == {id: machine["PrivateIpAddress"] for id, machine in machines.items()}


def test_members_accept_traffic_only_from_the_load_balancer_and_each_other(cluster):
    groups = {group["GroupId"]: group for group in cluster.aws.ask("ec2", "describe_security_groups")["SecurityGroups"]}
    [members] = {group["GroupId"] for machine in cluster.machines().values() for group in machine["SecurityGroups"]}
    [balancer] = cluster.aws.ask("elbv2", "describe_load_balancers")["LoadBalancers"]
    assert balancer["Scheme"] == "internal" and balancer["Type"] == "network"
    let_in = {
        (rule["FromPort"], source["GroupId"])
        for rule in groups[members]["IpPermissions"]
        for source in rule["UserIdGroupPairs"]
    }
    [clients] = balancer["SecurityGroups"]
    assert let_in == {(7101, members), (7201, members), (7201, clients), (7301, clients)}
    assert not any(rule["IpRanges"] for rule in groups[members]["IpPermissions"])


def test_instance_can_write_only_its_own_key_and_backups(cluster):
    for id in MEMBERS:
        [role] = [
            each["RoleName"] for each in cluster.aws.ask("iam", "list_roles")["Roles"] if f"-{id}-" in each["RoleName"]
        ]
        assert cluster.aws.ask("iam", "list_attached_role_policies", RoleName=role)["AttachedPolicies"] == []
        [name] = cluster.aws.ask("iam", "list_role_policies", RoleName=role)["PolicyNames"]
        policy = cluster.aws.ask("iam", "get_role_policy", RoleName=role, PolicyName=name)["PolicyDocument"]
        writes = {
            action: statement["Resource"].partition("/")[2]
            for statement in policy["Statement"]
            for action in ([statement["Action"]] if isinstance(statement["Action"], str) else statement["Action"])
            if action.startswith(("ssm:Put", "s3:Put"))
        }
        assert writes == {
            "ssm:PutParameter": f"{PARAMETERS[1:]}/members/{id}",
            "s3:PutObject": f"backups/*-{id}.backup",
        }


def test_instances_can_fetch_the_package_and_the_keys(cluster):
    assert cluster.parameters() == {"clients/ann": f"client {ANN}", **{f"members/{id}": "none" for id in MEMBERS}}
    [bucket] = cluster.aws.ask("s3", "list_buckets")["Buckets"]
    [program] = cluster.aws.ask("s3", "list_objects_v2", Bucket=bucket["Name"])["Contents"]
    sha256 = hashlib.sha256(PACKED.encode()).hexdigest()
    assert program["Key"] == f"bundles/{sha256}.tar"
    for machine in cluster.machines().values():
        asked = {"InstanceId": machine["InstanceId"], "Attribute": "userData"}
        user_data = cluster.aws.ask("ec2", "describe_instance_attribute", **asked)["UserData"]["Value"]
        words = gzip.decompress(base64.b64decode(user_data)).decode().split()  # lines end anywhere
        where = words.index(f"https://{bucket['Name']}.s3.{REGION}.amazonaws.com/{program['Key']}")
        assert words[where + 1].strip('"') == sha256


def test_replacement_instance_reattaches_the_volume(cluster):
    machines, volumes = cluster.machines(), cluster.volumes()
    replace = json.loads(cluster.terraform.run("output", "-json", "replace"))["n2"]
    assert 'member["n2"]' in cluster.terraform.run("output", "replace")  # nothing is escaped, so it can be copied
    *others, change, itself = (shlex.split(step) for step in replace.split(" &&\n"))
    assert [step[:4] for step in (*others, itself)] == [["aws", "elbv2", "wait", "target-in-service"]] * len(MEMBERS)
    groups = {group["TargetGroupName"]: group["TargetGroupArn"] for group in cluster.target_groups()}
    assert [step[-1] for step in (*others, itself)] == [groups[f"{NAME}-{id}"] for id in ("n1", "n3", "n2")]
    program, folder, command, choice = change
    assert (program, folder, command) == ("terraform", "-chdir=ops/terraform", "apply")
    cluster.change(command, choice, "-refresh=false")  # moto forgets that the zone is private
    after = cluster.machines()
    assert {id for id in MEMBERS if after[id]["InstanceId"] != machines[id]["InstanceId"]} == {"n2"}
    assert {id: volume["VolumeId"] for id, volume in cluster.volumes().items()} == {
        id: volume["VolumeId"] for id, volume in volumes.items()
    }
    assert cluster.volumes()["n2"]["Attachments"][0]["InstanceId"] == after["n2"]["InstanceId"]
    assert cluster.records()["n2"] == after["n2"]["PrivateIpAddress"]


def test_destroy_requires_confirmation(cluster):
    machines = cluster.machines()
    said = cluster.change("destroy", "-refresh=false", check=False)
    assert f"QUORATE_DELETE={NAME} terraform -chdir=ops/terraform destroy" in said
    assert cluster.machines().keys() == machines.keys() == cluster.volumes().keys()
    assert cluster.aws.ask("cloudwatch", "describe_alarms")["MetricAlarms"]

    cluster.change("destroy", "-refresh=false", QUORATE_DELETE=NAME)
    assert cluster.machines() == cluster.volumes() == cluster.parameters() == {}
    assert cluster.aws.ask("s3", "list_buckets")["Buckets"] == []
    assert cluster.aws.ask("route53", "list_hosted_zones")["HostedZones"] == []
    assert cluster.aws.ask("cloudwatch", "describe_alarms")["MetricAlarms"] == []
    assert all(vpc["IsDefault"] for vpc in cluster.aws.ask("ec2", "describe_vpcs")["Vpcs"])
