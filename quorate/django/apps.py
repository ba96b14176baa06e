"""What Django runs when `quorate.django` is among its `INSTALLED_APPS`."""

from __future__ import annotations

from django.apps import AppConfig


class QuorateConfig(AppConfig):
    """The app's configuration."""

    name = "quorate.django"
    label = "quorate"
