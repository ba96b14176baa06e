import time

from django.db import models
from django.dispatch import receiver
from wagtail.models import Page
from wagtail.search import index
from wagtail.signals import page_published


class Article(Page):
    body = models.TextField()

    content_panels = (*Page.content_panels, "body")
    search_fields = (*Page.search_fields, index.SearchField("body"))


@receiver(page_published)
def announce(**_):
    """Take as long as a call to a CDN, during which a task that did not wait for the commit would find no page."""
    time.sleep(0.2)
