"""The prose and the anchors of a page."""

import re

from tests.docs.pages import FENCE


def text_of(page):
    """A page without its code blocks."""
    return FENCE.sub("", page.read_text(encoding="utf-8"))


def slug(heading):
    """The anchor that GitHub generates for a heading."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def anchors(page):
    """The anchors of a page's headings, and those that the page sets itself."""
    headings = re.findall(r"^#+ (.*)$", text_of(page), re.MULTILINE)
    explicit = set(re.findall(r'<a id="([^"]+)">', text_of(page)))
    return explicit | {slug(heading) for heading in headings}
