"""The listeners of the image and of the chart work with IPv6 only, and without it."""

import errno
import json
import secrets
import socket
import subprocess
from contextlib import ExitStack

import pytest

from quorate.transport_zmq.security.secret import generate
from tests.containers.image import image
from tests.containers.podman import attempt, podman
from tests.helm.chart import objects
from tests.support.waiting import until

# What a kernel answers that was started with ipv6.disable=1.
NO_IPV6_SOCKETS = {
    "defaultAction": "SCMP_ACT_ALLOW",
    "syscalls": [
        {
            "names": ["socket"],
            "args": [{"index": 0, "op": "SCMP_CMP_EQ", "value": socket.AF_INET6}],
            "action": "SCMP_ACT_ERRNO",
            "errnoRet": errno.EAFNOSUPPORT,
        }
    ],
}
# The options of the network, and those of its containers.
NETWORKS = {
    "IPv6 only": (["--subnet=fd51:7101::/64"], ["--sysctl=net.ipv6.bindv6only=1"]),
    "IPv6 turned off": ([], ["--sysctl=net.ipv6.conf.all.disable_ipv6=1"]),
    "kernel without IPv6": ([], ["--security-opt=seccomp=seccomp.json"]),
}
PROBE = """
import http.client, ssl
for host in ("image", "chart"):
    connection = http.client.HTTPConnection(host, 7301)
    connection.request("GET", "/readyz")
    assert connection.getresponse().status == 200
ssl.get_server_certificate(("gateway", 7401))
"""


@pytest.mark.parametrize("kind", NETWORKS)
def test_members_clients_and_probes_reach_every_port(kind, tmp_path):
    network = f"quorate-{secrets.token_hex(3)}"
    network_options, options = NETWORKS[kind]
    chart = objects("gateway")
    [gateway] = chart["Deployment", "q-quorate-gateway"]["spec"]["template"]["spec"]["containers"]
    settings = chart["StatefulSet", "q-quorate"]["spec"]["template"]["metadata"]["annotations"]["quorate/settings"]
    (tmp_path / "chart.toml").write_text(settings)
    (tmp_path / "seccomp.json").write_text(json.dumps(NO_IPV6_SOCKETS))
    certify = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=gateway -out tls.crt -keyout tls.key"
    subprocess.run(certify.split(), cwd=tmp_path, check=True, capture_output=True)
    subprocess.run(["chown", "--recursive", "10001", tmp_path], check=True)
    member = (f"SECRET={generate()}", "PEERS=image=image:7101,chart=chart:7101", "DATA_DIR=/var/lib/quorate")

    def start(name, variables, *arguments):
        container = podman(
            *("run", "--detach", f"--network={network}", f"--network-alias={name}", f"--volume={tmp_path}:/run/tls:ro"),
            *(f"--env=QUORATE_{each}" for each in variables),
            *(*options, image(), *arguments),
            cwd=tmp_path,
        )
        stack.callback(podman, "rm", "--force", "--time=0", "--volumes", container)
        stack.callback(lambda: print(attempt("logs", container).stderr))
        return container

    with ExitStack() as stack:
        podman("network", "create", *network_options, network)
        stack.callback(podman, "network", "rm", network)
        first = start("image", [*member, "NAME=image"])
        second = start("chart", [*member, "NAME=chart", "CONFIG=/run/tls/chart.toml"])
        third = start("gateway", ["ENDPOINTS=chart:7201"], *gateway["args"])
        has_ipv4 = "eth0" in podman("exec", first, "cat", "/proc/net/route")
        assert has_ipv4 == (kind != "IPv6 only")

        podman("exec", first, "quorate", "put", "color", "blue", "--endpoints=chart:7201", "--timeout=60")
        assert podman("exec", second, "quorate", "get", "color", "--endpoints=image:7201", "--timeout=60") == "blue"
        until(lambda: attempt("exec", first, "python3", "-c", PROBE).returncode == 0, "do the HTTP ports answer")
        podman("healthcheck", "run", first)
        podman("exec", third, *gateway["livenessProbe"]["exec"]["command"])
