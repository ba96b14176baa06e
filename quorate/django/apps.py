"""What Django runs when `quorate.django` is among its `INSTALLED_APPS`."""

from __future__ import annotations

from django.apps import AppConfig
from django.core import checks

from .checks import TAG, check_deployment, check_settings
from .process import assume_role


class QuorateConfig(AppConfig):
    """The app's configuration."""

    name = "quorate.django"
    label = "quorate"

    def ready(self) -> None:
        checks.register(check_settings, TAG)
        checks.register(check_deployment, TAG, deploy=True)
        assume_role()  # last, since it may start the member
