"""Keys, membership and backups of a member on an EC2 instance.

The volume has all that the member must not lose:

    data/        what `quorate serve` stores
    secret-key   made on the volume, which it never leaves
    allowed      the allow-list, from the cluster's SSM parameters
    client.env   how `quorate` on this machine reaches the cluster
    founding.env is there until the cluster is founded, if this member is one of its founders

The parameters are `members/ID`, a public key, and `clients/NAME`, roles and a public key.
"""

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit
from urllib.request import urlopen

import boto3
import zmq
from botocore.exceptions import BotoCoreError, ClientError

from quorate import PEER, AllowList, Client, KeyPair, QuorateError, restore
from quorate.actors.machine import import_machine
from quorate.system.atomic_file import replacing
from quorate.transport_zmq.security.keys import is_key

PROGRAM = "/opt/quorate/bin/quorate"
SETTINGS = Path("/etc/quorate/machine.json")
HOME = Path("/var/lib/quorate")
DATA, SECRET_KEY, ALLOWED = HOME / "data", HOME / "secret-key", HOME / "allowed"
CLIENT, FOUNDING = HOME / "client.env", HOME / "founding.env"
MEMBER_ROLES = "peer,client,admin"  # who has the key of a member can change everything anyway
CLIENT_ROLES = {"reader", "client", "admin"}
PAUSE_S = 5.0
QUORUM_TIMEOUT_S = 60.0  # outlasts an election; quorate-backup.service limits the whole backup
LATEST = "latest.backup"  # at the root of the bucket, where nothing expires


class Settings(NamedTuple):
    """What Terraform tells the machine; see `variables.tf`."""

    cluster: str
    member: str
    founders: list[str]
    domain: str
    ports: dict[str, int]
    region: str
    parameters: str
    backups: str
    state_machine: str

    def client_address(self, member: str) -> str:
        """Return where the machines reach a member's port for clients."""
        return f"{member}.{self.domain}:{self.ports['clients']}"


def replace(path: Path, text: str) -> None:
    """Replace a file atomically with one that only its owner can read."""
    with replacing(path, private=True) as file:
        file.write(text)


def prepare(settings: Settings) -> None:
    """Make the member's key at its first start, and the allow-list."""
    if not SECRET_KEY.exists():
        # The parameter outlives the volume. A founder that has lost its disk must not found the cluster again.
        had_key = is_key(retry(lambda: read_parameters(settings)).get(f"members/{settings.member}", ""))
        if settings.member in settings.founders and not had_key:
            replace(FOUNDING, "QUORATE_JOIN=false\n")
        replace(SECRET_KEY, new_secret_key())
    if FOUNDING.exists():
        # Without the keys of the others it would refuse them until the next renewal.
        while missing := set(settings.founders) - retry(lambda: renew_keys(settings)):
            say(
                f"waiting for the keys of {', '.join(sorted(missing))}. If `terraform apply` failed, repeat it. "
                "If you have changed the members since, destroy the deployment and start again."
            )
            time.sleep(PAUSE_S)
    elif not ALLOWED.exists():
        retry(lambda: renew_keys(settings))


def new_secret_key() -> str:
    """Return the content of a new key file."""
    while True:
        public, secret = zmq.curve_keypair()
        if b"{{" not in public:  # SSM refuses such values
            return f"{secret.decode()}\n"


def renew_keys(settings: Settings) -> set[str]:
    """Publish the member's public key, and bring the allow-list up to date; return the members that are on it."""
    public = KeyPair.load(SECRET_KEY).public
    own = f"members/{settings.member}"
    parameters = read_parameters(settings)
    if own not in parameters:
        sys.exit(f"{settings.parameters}/{own} is missing: the member was removed. The allow-list stays as it is.")
    if parameters[own] != public:
        ssm(settings).put_parameter(Name=f"{settings.parameters}/{own}", Value=public, Type="String", Overwrite=True)
        parameters[own] = public
    grants: dict[str, str] = {}
    members: dict[str, str] = {}
    for path, value in sorted(parameters.items(), key=lambda each: (not each[0].startswith("members/"), each)):
        kind, _, name = path.partition("/")
        if value == "none":
            continue
        roles, _, key = (f"{MEMBER_ROLES} {value}" if kind == "members" else value).partition(" ")
        key = key.replace("_", "{")  # SSM rejects "{{", so Terraform stores it as "__"
        if not is_key(key) or key in grants or (kind != "members" and not CLIENT_ROLES.issuperset(roles.split(","))):
            say(f"{settings.parameters}/{path} is ignored: it needs a role (reader, client, admin) and its own key")
            continue
        grants[key] = f"{name} {roles} {key}\n"
        if kind == "members":
            members[name] = key
    allowed = "".join(grants.values())
    if not ALLOWED.exists() or ALLOWED.read_text() != allowed:
        endpoints = ",".join(settings.client_address(member) for member in members)
        replace(
            CLIENT,
            f"QUORATE_ENDPOINTS='{endpoints}'\n"
            f"QUORATE_SERVER_KEY='{' '.join(members.values())}'\n"
            f"QUORATE_CLIENT_KEY_FILE='{SECRET_KEY}'\n",
        )
        with replacing(ALLOWED, private=True) as new:  # last: what is missing otherwise, is written the next time
            new.write(allowed)
            new.flush()
            AllowList(Path(new.name))  # if it is invalid, the old list stays
        if process := member_process():
            os.kill(process, signal.SIGHUP)  # it reads the list again
    return set(members)


def read_parameters(settings: Settings) -> dict[str, str]:
    """Return the values of the cluster's parameters by name, without the common prefix."""
    pages = ssm(settings).get_paginator("get_parameters_by_path").paginate(Path=settings.parameters, Recursive=True)
    return {
        each["Name"].removeprefix(f"{settings.parameters}/"): each["Value"]
        for page in pages
        for each in page["Parameters"]
    }


def add(settings: Settings, member: str) -> None:
    """Add a member that waits for it to the cluster, and wait until it has everything."""
    if member not in renew_keys(settings):
        sys.exit(f"{member} has not published its key yet. See how far its machine is, and try again.")
    key = next(key for key, grant in AllowList(ALLOWED).grants.items() if grant.name == member and PEER in grant.roles)
    where = ["--client-endpoint", settings.client_address(member), "--node-key", key, "--timeout", "600"]
    os.execve(PROGRAM, [PROGRAM, "member", "add", member, *where], {**os.environ, **client_environment()})


def caught_up() -> None:
    """Wait until all members are there and have what was committed when this was called."""
    committed = None
    with connect() as client:
        while True:
            found = client.status(cluster=True)
            nodes = [each.node for each in found if each.node is not None]
            behind = [each.endpoint for each in found if each.node is None]
            if committed is None:
                committed = max((node["commit_index"] for node in nodes if node["role"] == "leader"), default=None)
            behind += [
                node["id"]
                for node in nodes
                if committed is None or node["role"] == "down" or node["applied_index"] < committed or not node["ready"]
            ]
            if not behind:
                print("Every member has all that was committed.")
                return
            say(f"waiting for {', '.join(behind)}")
            time.sleep(1)


def backup(settings: Settings) -> None:
    """Upload a backup with every acknowledged write, unless another member leads and does so.

    The backup alarm counts new objects in the bucket, so nothing is uploaded unless a quorum has confirmed the data.
    """
    try:
        with urlopen(f"http://127.0.0.1:{settings.ports['http']}/status", timeout=5) as answer:
            leader = json.load(answer)["leader"]
    except OSError:
        leader = None
    if leader not in (None, settings.member):
        say(f"{leader} leads, and backs up")
        return
    bucket, folder = backup_location(settings)
    name = f"{datetime.now(UTC):%Y-%m-%dT%H-%M-%SZ}-{settings.member}.backup"
    with tempfile.TemporaryDirectory() as scratch:
        file = Path(scratch) / name
        with connect() as client:
            client.cluster.backup(file, QUORUM_TIMEOUT_S)
        s3 = boto3.client("s3", region_name=settings.region)
        for key in (LATEST, folder + name):  # the alarm counts the second, so it covers both
            s3.upload_file(str(file), bucket, key)
    say(f"{settings.backups}{name} is complete")


def restore_backup(settings: Settings, name: str) -> None:
    """Replace the data directory with that of a new single-member cluster, created from a backup."""
    if member_process():
        sys.exit("The member runs. Stop it first: systemctl stop quorate")
    bucket, folder = backup_location(settings)
    with tempfile.TemporaryDirectory(dir=HOME) as scratch:
        file = Path(scratch) / "backup"
        key = LATEST if name in ("latest", LATEST) else folder + name
        s3 = boto3.client("s3", region_name=settings.region)
        # An instance of an earlier release does not update the latest backup, so show its age.
        uploaded = s3.head_object(Bucket=bucket, Key=key)["LastModified"]
        say(f"restoring s3://{bucket}/{key}, uploaded {uploaded.astimezone(UTC):%Y-%m-%d %H:%M} UTC")
        s3.download_file(bucket, key, str(file))
        restore(file, Path(scratch) / "new", {settings.member: ""}, machine=import_machine(settings.state_machine))
        if DATA.exists():
            DATA.rename(HOME / f"data-before-{datetime.now(UTC):%Y-%m-%dT%H-%M-%SZ}")
        (Path(scratch) / "new" / settings.member).rename(DATA)


def connect() -> Client:
    """Return a client that uses the member's key."""
    environment = client_environment()
    server_keys = environment["QUORATE_SERVER_KEY"].split()
    return Client(environment["QUORATE_ENDPOINTS"], keys=KeyPair.load(SECRET_KEY), server_keys=server_keys)


def client_environment() -> dict[str, str]:
    """Return the environment of the clients on this machine."""
    return {
        name: value.strip("'") for name, _, value in (line.partition("=") for line in CLIENT.read_text().splitlines())
    }


def backup_location(settings: Settings) -> tuple[str, str]:
    """Return the bucket and the key prefix of the backups."""
    url = urlsplit(settings.backups)
    return url.netloc, url.path.lstrip("/")


def ssm(settings: Settings) -> Any:
    """Return a client of the parameter store."""
    return boto3.client("ssm", region_name=settings.region)


def member_process() -> int:
    """Return the process of the member; 0 if it does not run."""
    command = ["systemctl", "show", "--property=MainPID", "--value", "quorate.service"]
    return int(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)


def retry[T](action: Callable[[], T]) -> T:
    """Call `action` until AWS is reachable and permits it, and return its result."""
    while True:
        try:
            return action()
        except (BotoCoreError, ClientError) as error:
            say(f"{error}; trying again")
            time.sleep(PAUSE_S)


def say(what: str) -> None:
    """Write a line to the journal."""
    print(what, file=sys.stderr, flush=True)


def main() -> None:
    """Parse the command line, and report failures without a traceback."""
    parser = argparse.ArgumentParser(description="Keys, membership and backups of a member on an EC2 instance.")
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("prepare", help="make the member's key at its first start, and the allow-list")
    commands.add_parser("keys", help="bring the allow-list up to date")
    commands.add_parser("add", help="add a member that waits for it").add_argument("member")
    commands.add_parser("caught-up", help="wait until all members are there and have caught up")
    commands.add_parser("backup", help="upload a backup, unless another member leads")
    restoring = commands.add_parser("restore", help="replace the data directory with a backup")
    restoring.add_argument("name", help="the backup's file name, or `latest`")
    arguments = parser.parse_args()
    try:
        run(Settings(**json.loads(SETTINGS.read_text())), arguments)
    except (QuorateError, boto3.exceptions.Boto3Error, BotoCoreError, ClientError, OSError) as error:
        sys.exit(f"{arguments.command} failed: {error}")


def run(settings: Settings, arguments: argparse.Namespace) -> None:
    """Run a command."""
    match arguments.command:
        case "prepare":
            prepare(settings)
        case "keys":
            renew_keys(settings)
        case "add":
            add(settings, arguments.member)
        case "caught-up":
            caught_up()
        case "backup":
            backup(settings)
        case "restore":
            restore_backup(settings, arguments.name)


if __name__ == "__main__":
    main()
