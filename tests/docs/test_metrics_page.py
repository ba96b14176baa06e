"""docs/metrics.md matches the code."""

from tests.docs.metrics_page import PAGE, page


def test_metrics_page_is_up_to_date():
    assert PAGE.read_text(encoding="utf-8") == page(), "write it anew: python -m tests.docs.metrics_page"
