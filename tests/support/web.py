"""What the examples of web services answer when a write fails."""

from tests.support.daemons import CHECKOUT

# tests/upgrade/test_manual.py puts the examples of 0.4.0 in their place, which answer 503 to every error.
_ARE_TODAYS = "error_response" in (CHECKOUT / "examples/web/service.py").read_text(encoding="utf-8")


def check_failure(status, body):
    """Check the response of a service whose member may not have noticed the outage yet."""
    if _ARE_TODAYS or status != 503:
        assert (status, body["effect"]) in [(503, "none"), (424, "unknown")]
