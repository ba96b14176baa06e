"""The controller's connection to the API server, over real TLS."""

import ssl
import subprocess
import threading
from contextlib import nullcontext
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from quorate.kubernetes import api


class NotFound(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_error(404)


def certify(folder, name, *options):
    request = "openssl req -x509 -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    files = f"-subj /CN={name} -out {name}.crt -keyout {name}.key"
    subprocess.run([*request.split(), *files.split(), *options], cwd=folder, check=True, capture_output=True)


@pytest.mark.parametrize("issuer", ["ca", "stranger"])
def test_only_the_clusters_ca_is_trusted_and_it_needs_no_key_usage(issuer, tmp_path, monkeypatch):
    for name in {"ca", issuer}:
        certify(tmp_path, name, "-addext", "basicConstraints=critical,CA:TRUE")
    signer = "-CA", f"{issuer}.crt", "-CAkey", f"{issuer}.key"
    certify(tmp_path, "server", *signer, "-addext", "subjectAltName=IP:127.0.0.1")
    (tmp_path / "token").write_text("token", encoding="ascii")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.crt", tmp_path / "server.key")
    monkeypatch.setattr(api, "ACCOUNT", tmp_path)

    with HTTPServer(("127.0.0.1", 0), NotFound) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        monkeypatch.setenv("no_proxy", "*")
        monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
        monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(server.server_port))
        serving = threading.Thread(target=server.handle_request, daemon=True)
        serving.start()
        with nullcontext() if issuer == "ca" else pytest.raises(OSError, match="CERTIFICATE_VERIFY_FAILED"):
            assert api.Kubernetes("default", {}).get("Pod", "q-0") is None
        serving.join()
