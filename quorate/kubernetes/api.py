"""The few calls to the Kubernetes API that the chart needs, with the pod's service account."""

from __future__ import annotations

import json
import os
import secrets
import ssl
import urllib.error
import urllib.request
from collections.abc import Mapping
from http import HTTPStatus
from pathlib import Path
from typing import Any

from quorate.raft.errors import PortableError

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
TIMEOUT_S = 10.0
# Argo CD would prune an object that has the release's labels but is not in Git.
KEEP = {"argocd.argoproj.io/compare-options": "IgnoreExtraneous", "argocd.argoproj.io/sync-options": "Prune=false"}

Object = dict[str, Any]


class KubernetesError(PortableError):
    """The API server has refused a request with the HTTP status `code`."""

    def __init__(self, code: int, problem: str) -> None:
        super().__init__(problem)
        self.code = code


class Kubernetes:
    """The objects of one namespace. Those that it creates get `labels`."""

    def __init__(self, namespace: str, labels: Mapping[str, str]) -> None:
        host = os.environ["KUBERNETES_SERVICE_HOST"]
        self._server = f"https://{f'[{host}]' if ':' in host else host}:{os.environ['KUBERNETES_SERVICE_PORT']}"
        self._namespace = namespace
        self._labels = dict(labels)
        context = ssl.create_default_context(cafile=str(ACCOUNT / "ca.crt"))
        # This is on by default, and rejects the CAs of clusters that gave theirs no key usage extension.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self._opener = urllib.request.build_opener(urllib.request.HTTPSHandler(context=context))

    def get(self, kind: str, name: str) -> Object | None:
        """Return an object, or None if it does not exist."""
        try:
            return self._request("GET", kind, name)
        except KubernetesError as error:
            if error.code != HTTPStatus.NOT_FOUND:
                raise
            return None

    def create(self, kind: str, name: str, content: Object) -> None:
        """Create an object. If another process has just created it with other content, this fails with a conflict."""
        # RBAC can limit a server-side apply to one name, but not a POST. Only different field managers conflict.
        metadata = {"name": name, "labels": self._labels, "annotations": KEEP}
        body = {"apiVersion": "v1", "kind": kind, "metadata": metadata, **content}
        self._request("PATCH", kind, f"{name}?fieldManager=quorate-{secrets.token_hex(4)}", body, "apply-patch+yaml")

    def update(self, kind: str, current: Object, data: Mapping[str, str | None]) -> None:
        """Set entries of a ConfigMap or Secret, or delete them with None, unless it has changed since it was read."""
        metadata = current["metadata"]
        body = {"metadata": {"resourceVersion": metadata["resourceVersion"], "annotations": KEEP}, "data": dict(data)}
        self._request("PATCH", kind, metadata["name"], body, "merge-patch+json")

    def scale(self, name: str, replicas: int) -> None:
        """Scale a StatefulSet without owning its `replicas`, which would make Helm 4's next change a conflict."""
        scale, media = f"{name}/scale", "merge-patch+json"
        self._request("PATCH", "StatefulSet", scale, {"spec": {"replicas": replicas}}, media)
        self._request("PATCH", "StatefulSet", scale, {"metadata": {"managedFields": [{}]}}, media)

    def delete_pod(self, pod: Object) -> None:
        """Delete this very pod, and not a successor of the same name."""
        metadata = pod["metadata"]
        self._request("DELETE", "Pod", metadata["name"], {"preconditions": {"uid": metadata["uid"]}})

    def _request(self, method: str, kind: str, path: str, body: Object | None = None, media: str = "json") -> Object:
        group = "apis/apps/v1" if kind == "StatefulSet" else "api/v1"
        request = urllib.request.Request(
            f"{self._server}/{group}/namespaces/{self._namespace}/{kind.lower()}s/{path}",
            None if body is None else json.dumps(body).encode(),
            {"Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}", "Content-Type": f"application/{media}"},
            method=method,
        )
        try:
            with self._opener.open(request, timeout=TIMEOUT_S) as response:
                found: Object = json.load(response)
                return found
        except urllib.error.HTTPError as error:
            try:
                problem = json.load(error)["message"]
            except ValueError, KeyError:
                problem = str(error)
            raise KubernetesError(error.code, problem) from None
