"""Machines as Terraform starts them: containers with systemd and cloud-init, in a network with a stand-in for AWS.

The network leads nowhere else. What Terraform does around the machines, the tests do here: the cluster's parameters,
the names of the machines, their volumes, and the load balancer.
"""

import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path

from tests.docs.pages import CHECKOUT
from tests.machines_aws.balancer import Listener
from tests.support.programs import unavailable
from tests.support.waiting import until
from tests.terraform.tools import FETCHED as TOOLS
from tests.terraform.tools import program

HERE = CHECKOUT / "tests" / "machines_aws"
MODULE = Path("ops/terraform/modules/cluster/machine")
FETCHED = CHECKOUT / ".machines"
RELEASE = FETCHED / "97b98d1c"  # a checkout of the last release
BUNDLES = {CHECKOUT: "bundle.tar", RELEASE: "97b98d1c.tar"}
IMAGE = "localhost/quorate-machine:bookworm"
REGION, CLUSTER, DOMAIN = "us-east-1", "quorate", "quorate.internal"
PORT = 5000
CLIENT_PORT = 7201
BOOT_LOG = "/var/log/cloud-init-output.log"
BOOT_S = 600  # catches a machine that hangs; a busy host may take minutes to install the program
AGENTS = ("ssm", "cloudwatch")

# Nothing here may ever ask the real AWS.
AWS = "AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test AWS_EC2_METADATA_DISABLED=true AWS_ENDPOINT_URL="
# Of what an image of Debian does at its first start, only what the user data asks for.
CLOUD = """datasource_list: [NoCloud, None]
cloud_init_modules: [write-files]
cloud_config_modules: [runcmd]
cloud_final_modules: [scripts-user]
"""


def needs(problem):
    """Skips the test because of something that is missing here; fails it where nothing may be missing."""
    unavailable(f"{problem}: run tests/machines_aws/fetch")


def podman(*arguments, check=True, **settings):
    """What a command of podman says."""
    environment = {**os.environ, "CONTAINERS_CONF": str(HERE / "containers.conf")}
    done = subprocess.run(["podman", *map(str, arguments)], capture_output=True, text=True, env=environment, **settings)
    assert done.returncode == 0 or not check, f"podman {' '.join(map(str, arguments))}\n{done.stdout}{done.stderr}"
    return done.stdout


def rendered(folder, checkout, members, **settings):
    """The user data of machines, by member, as Terraform makes it."""
    terraform = program("terraform")
    folder.mkdir()
    shutil.copytree(checkout / MODULE, folder / "machine")
    machine = {"source": "./machine", "for_each": dict.fromkeys(members, ""), "member": "${each.key}", **settings}
    output = {"value": "${{for id, machine in module.machine : id => machine.user_data}}"}
    (folder / "main.tf.json").write_text(json.dumps({"module": {"machine": machine}, "output": {"user_data": output}}))
    environment = {**os.environ, "TF_IN_AUTOMATION": "1", "TF_DATA_DIR": str(folder / ".terraform")}
    environment.pop("TF_CLI_CONFIG_FILE", None)
    for command in (["init", "-input=false"], ["apply", "-input=false", "-auto-approve"]):
        subprocess.run(
            [terraform, *command],
            cwd=folder,
            env=environment,
            check=True,
            stdout=subprocess.DEVNULL,
            timeout=BOOT_S,
        )
    shown = subprocess.run(
        [terraform, "output", "-json", "user_data"],
        cwd=folder,
        env=environment,
        check=True,
        capture_output=True,
    )
    return json.loads(shown.stdout)


class Aws:
    """S3 and the parameter store of moto, at an address in the machines' network."""

    def __init__(self, address, log):
        self.url = f"http://{address}:{PORT}"
        server = TOOLS / "moto" / "bin" / "moto_server"
        with open(log, "w", encoding="utf-8") as file:
            self._process = subprocess.Popen([server, "-H", address, "-p", str(PORT)], stdout=file, stderr=file)
        until(self._answers, f"does moto answer: {log}", timeout=60)

    def close(self):
        self._process.terminate()
        self._process.wait(timeout=10)

    def create_bucket(self, name):
        self._ask("s3", "PUT", f"/{name}")

    def put(self, bucket, name, content):
        """Put an object into a bucket that everybody may read, as the policy of the bucket of programs allows."""
        self._ask(
            "s3",
            "PUT",
            f"/{bucket}/{name}",
            content,
            {"x-amz-acl": "public-read", "Content-Type": "application/octet-stream"},
        )

    def objects(self, bucket):
        return self._ask("s3", "GET", f"/{bucket}?list-type=2").decode()

    def backups(self):
        """The names of the hourly backups."""
        return re.findall(rf"<Key>{CLUSTER}/([^<]+\.backup)</Key>", self.objects("backups"))

    def parameter(self, name, value):
        """Write a parameter of the cluster."""
        asked = {"Name": f"/{CLUSTER}/{name}", "Value": value, "Type": "String", "Overwrite": True}
        self._ssm("PutParameter", asked)

    def delete_parameter(self, name):
        self._ssm("DeleteParameter", {"Name": f"/{CLUSTER}/{name}"})

    def parameters(self):
        """The cluster's parameters by name."""
        found = self._ssm("GetParametersByPath", {"Path": f"/{CLUSTER}", "Recursive": True})["Parameters"]
        return {each["Name"].removeprefix(f"/{CLUSTER}/"): each["Value"] for each in found}

    def _ssm(self, action, asked):
        headers = {"X-Amz-Target": f"AmazonSSM.{action}", "Content-Type": "application/x-amz-json-1.1"}
        return json.loads(self._ask("ssm", "POST", "/", json.dumps(asked).encode(), headers) or "{}")

    def _ask(self, service, method, path, content=None, headers=None):
        scope = f"test/20260101/{REGION}/{service}/aws4_request"  # by which moto knows the service
        signed = f"AWS4-HMAC-SHA256 Credential={scope}, SignedHeaders=host, Signature=0"
        request = urllib.request.Request(
            self.url + path, content, {"Authorization": signed, **(headers or {})}, method=method
        )
        with urllib.request.urlopen(request, timeout=30) as answer:
            return answer.read()

    def _answers(self):
        try:
            return bool(self._ask("s3", "GET", "/"))
        except urllib.error.URLError:
            return False


class Machine:
    """A machine that has been started with its user data and a volume.

    Args:
        name: of its container.
        member: the id of its member.
    """

    def __init__(self, name, member):
        self.name = name
        self.member = member
        [details] = json.loads(podman("inspect", name))
        [network] = details["NetworkSettings"]["Networks"].values()
        self.address = network["IPAddress"]
        self.nsenter = ("nsenter", "--target", str(details["State"]["Pid"]), "--net")

    def run(self, *command, check=True, timeout=BOOT_S):
        """What a command says on the machine."""
        return podman("exec", self.name, *command, check=check, timeout=timeout)

    def shell(self, script, **settings):
        return self.run("sh", "-c", script, **settings)

    def serves(self):
        """Wait until its member is ready; fails the test if the machine does not come so far."""
        try:
            self.run("cloud-init", "status", "--wait", timeout=BOOT_S)
            self.run("systemctl", "start", "quorate", timeout=BOOT_S)
        except (AssertionError, subprocess.TimeoutExpired) as error:
            raise AssertionError(f"{self.name} does not serve: {error}\n{self.log()}") from None

    def logs(self, text):
        """Wait until a text is in the file that Amazon's agent sends from its beginning."""
        self.waits_for(f"grep --quiet '{text}' {BOOT_LOG}")

    def waits_for(self, condition):
        """Wait until a shell command succeeds."""
        try:
            self.shell(f"until {condition}; do sleep 1; done")
        except subprocess.TimeoutExpired:
            raise AssertionError(f"never true on {self.name}: {condition}\n{self.log()}") from None

    def loses_its_leader(self):
        """Wait until its member knows of no leader."""
        status = "json.load(urllib.request.urlopen('http://127.0.0.1:7301/status'))"
        self.waits_for(f"python3 -c \"import json, urllib.request; assert not {status}['leader']\"")

    def python_version(self):
        """The minor version of the Python that runs its member, such as "3.15"."""
        process = self.run("systemctl", "show", "--property=MainPID", "--value", "quorate").strip()
        python = self.run("cat", f"/proc/{process}/cmdline").partition("\0")[0]
        return self.run(python, "-c", "import sysconfig; print(sysconfig.get_python_version())").strip()

    def nft(self, rules):
        subprocess.run([*self.nsenter, "nft", "--file", "-"], input=rules, text=True, check=True)

    def members(self):
        """Whether all members answer, and their ids, as this one knows them."""
        status = json.loads(self.run("quorate", "status", "--cluster", "--json", "--timeout", "60"))
        return status["ok"], sorted(node["id"] for node in status["nodes"])

    def log(self):
        """What may say why it does not do what it should."""
        return self.shell(
            "tail -n 30 /var/log/cloud-init-output.log; systemctl --no-pager --failed; journalctl --no-pager -n 60",
            check=False,
        )


class Machines:
    """A network of machines, with all that Terraform makes around them.

    Args:
        folder: for files.
        settings: more variables of the module `machine`.

    Attributes:
        aws: the stand-in for AWS.
        running: the machines by member.
        listeners: those of the load balancer, by member.
    """

    def __init__(self, folder, **settings):
        program("terraform")  # or there is no moto either
        if not shutil.which("podman") or not podman("images", "--quiet", IMAGE):
            needs("no image of the machines found")
        for bundle in BUNDLES.values():
            if not (FETCHED / bundle).exists():
                needs(f"no {bundle} found")
        self._folder = folder
        self._name = f"quorate-{os.getpid()}"
        self._started = 0
        self.running = {}
        self.listeners = {}
        podman("network", "create", "--internal", self._name)
        [network] = json.loads(podman("network", "inspect", self._name))
        self._gateway = network["subnets"][0]["gateway"]
        # The bridge, and with it the address, comes with the first container.
        podman("run", "--detach", "--name", f"{self._name}-client", "--network", self._name, IMAGE, "sleep", "infinity")
        # A bridge otherwise borrows a port's MAC address, and terminating that machine cuts the others off from it.
        subprocess.run(["ip", "link", "set", network["network_interface"], "address", "02:00:00:00:00:01"], check=True)
        self._client = Machine(f"{self._name}-client", None)
        # As with the security groups, clients reach the load balancer but no member.
        self._client.nft(f"""table ip only {{
            chain out {{ type filter hook output priority 0; ip daddr != {self._gateway} drop; }}
        }}""")
        self.aws = Aws(self._gateway, folder / "moto.log")
        self.aws.create_bucket("bundles")
        self.aws.create_bucket("backups")
        self._settings = {
            "cluster": CLUSTER,
            "domain": DOMAIN,
            "region": REGION,
            "volume": "vol-0123456789abcdef0",
            "parameters": f"/{CLUSTER}",
            "backups": f"s3://backups/{CLUSTER}/",
            "log_group": f"/{CLUSTER}",
            "metrics": {"namespace": "Quorate", "names": ["server_has_leader"]},
            "agents": {agent: f"{self.aws.url}/bundles/{agent}.deb" for agent in AGENTS},
            **settings,
        }

    def close(self):
        containers = [machine.name for machine in self.running.values()]
        podman("rm", "--force", "--time", "0", "--volumes", self._client.name, *containers)
        for listener in self.listeners.values():
            listener.close()
        volumes = podman("volume", "ls", "--quiet", "--filter", f"name={self._name}").split()
        podman("volume", "rm", "--force", *volumes, check=False)
        self.aws.close()
        podman("network", "rm", "--force", self._name)

    def publish(self, *names):
        """Let the machines download bundles and agents."""
        for name in names:
            if name in AGENTS:
                self.aws.put("bundles", f"{name}.deb", agent_package(self._folder, name))
            else:
                self.aws.put("bundles", name, (FETCHED / name).read_bytes())

    def create(self, *members, initial_members, checkout=CHECKOUT):
        """Start machines for members that are new, each with an empty volume."""
        for member in members:
            self.aws.parameter(f"members/{member}", "none")
        for member in {*members, *initial_members} - self.listeners.keys():
            self.listeners[member] = Listener(self._gateway, lambda id=member: (self.running[id].address, CLIENT_PORT))
        self._start(members, initial_members, checkout)

    def terminate(self, member):
        """End a machine as if its power was cut."""
        podman("rm", "--force", "--time", "0", self.running.pop(member).name)

    def replace(self, member, initial_members):
        """Terminate a machine, and start another with its volume."""
        self.terminate(member)
        self._start([member], initial_members, CHECKOUT)
        return self.running[member]

    def renew_keys(self):
        """Do at once what the machines do every minute."""
        for machine in self.running.values():
            machine.run("systemctl", "start", "quorate-keys")

    def client(self, *command, server_keys, key_file, checkout=CHECKOUT):
        """The output of `quorate` on a client's host, which was given the endpoints of the members in `server_keys`."""
        environment = {
            **os.environ,
            "PYTHONPATH": str(checkout),
            "QUORATE_ENDPOINTS": ",".join(self.listeners[member].endpoint for member in server_keys),
            "QUORATE_SERVER_KEY": " ".join(server_keys.values()),
            "QUORATE_CLIENT_KEY_FILE": str(key_file),
        }
        done = subprocess.run(
            [*self._client.nsenter, sys.executable, "-m", "quorate", *command, "--timeout", "60"],
            cwd=checkout,
            env=environment,
            capture_output=True,
            text=True,
            timeout=BOOT_S,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def _start(self, members, initial_members, checkout):
        self._started += 1
        bundle = FETCHED / BUNDLES[checkout]
        settings = {
            **self._settings,
            "founders": initial_members,
            "client_endpoints": {member: listener.endpoint for member, listener in self.listeners.items()},
            "bundle": {
                "url": f"{self.aws.url}/bundles/{bundle.name}",
                "sha256": hashlib.sha256(bundle.read_bytes()).hexdigest(),
            },
        }
        folder = self._folder / f"terraform-{self._started}"
        for member, user_data in rendered(folder, checkout, members, **settings).items():
            name = f"{self._name}-{member}-{self._started}"
            seed = self._folder / name
            seed.mkdir()
            (seed / "user-data").write_text(user_data, encoding="utf-8")
            (seed / "meta-data").write_text(f"instance-id: {name}\n", encoding="utf-8")
            (seed / "cloud.cfg").write_text(CLOUD, encoding="utf-8")
            environment = f"{AWS}{self.aws.url}"  # of the services, and of the commands that the tests type
            (seed / "system.conf").write_text(f"[Manager]\nDefaultEnvironment={environment}\n", encoding="utf-8")
            podman(
                *("run", "--detach", "--name", name, "--systemd", "always", "--hostname", member),
                *(f"--env={setting}" for setting in environment.split()),
                *("--network", self._name, "--network-alias", f"{member}.{DOMAIN}"),
                *("--volume", f"{self._volume(member)}:/var/lib/quorate"),
                *("--volume", f"{seed}:/var/lib/cloud/seed/nocloud:ro"),
                *("--volume", f"{seed / 'cloud.cfg'}:/etc/cloud/cloud.cfg.d/99_test.cfg:ro"),
                *("--volume", f"{seed / 'system.conf'}:/etc/systemd/system.conf.d/test.conf:ro"),
                *(IMAGE, "/sbin/init"),
            )
            self.running[member] = Machine(name, member)

    def _volume(self, member):
        return f"{self._name}-{member}"


def agent_package(folder, agent):
    """A package in the place of one of Amazon's agents, which nobody gets here."""
    program = Path("opt/aws/amazon-cloudwatch-agent/bin/amazon-cloudwatch-agent-ctl")
    package = folder / agent
    (package / "DEBIAN").mkdir(parents=True)
    about = f"Package: {agent}\nVersion: 1\nArchitecture: all\nMaintainer: test\nDescription: test\n"
    (package / "DEBIAN" / "control").write_text(about)
    if agent == "cloudwatch":
        (package / program).parent.mkdir(parents=True)
        (package / program).write_text('#!/bin/sh\necho "$@" > /run/cloudwatch-agent\n')
        (package / program).chmod(0o755)
    subprocess.run(["dpkg-deb", "--build", package, folder / f"{agent}.deb"], check=True, stdout=subprocess.DEVNULL)
    return (folder / f"{agent}.deb").read_bytes()
