"""docs/settings.md matches the code."""

from tests.docs.settings_page import PAGE, page


def test_settings_page_is_up_to_date():
    assert PAGE.read_text(encoding="utf-8") == page(), "write it anew: python -m tests.docs.settings_page"
