"""What the examples of web services answer when a write fails."""


def check_failure(source, status, body):
    """Check the response of an example with this source, whose member may not have noticed the outage yet."""
    if "error_response" in source:
        assert (status, body["effect"]) in [(503, "none"), (424, "unknown")]
    else:  # an example of 0.4.0; see tests/upgrade/test_manual.py
        assert status == 503
