"""The cluster's live page: its static files and its content security policy.

`index.html` loads `main.js`. There is no build step, and nothing is loaded from elsewhere.
"""

from __future__ import annotations

from collections.abc import Collection
from functools import cache
from importlib import resources

EVENT_STREAM = "text/event-stream; charset=utf-8"
_KINDS = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}


def part(path: str) -> tuple[str, str] | None:
    """Return the content type and text of the file at a request path, or None if there is no such file."""
    return _parts().get(path)


def origin(address: str) -> str:
    """Return the browser origin of a page served from `host:port`."""
    return f"http://{address.lower()}".removesuffix(":80")


def policy(origins: Collection[str]) -> str:
    """Return the content security policy: the page loads only its own files, and connects only to members."""
    asked = " ".join(["'self'", *sorted(origins)])
    return (
        f"default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src {asked}; "
        "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    )


@cache
def _parts() -> dict[str, tuple[str, str]]:
    found = {}
    for file in resources.files(__package__).iterdir():
        kind = _KINDS.get(file.name[file.name.rfind(".") :])
        if kind is not None:
            found["/" if file.name == "index.html" else f"/{file.name}"] = (kind, file.read_text(encoding="utf-8"))
    return found
