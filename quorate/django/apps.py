"""What Django runs when `quorate.django` is among its `INSTALLED_APPS`."""

from __future__ import annotations

from django.apps import AppConfig
from django.core import checks

from . import work
from .cache.checks import check_caches
from .checks import TAG, check_deployment, check_settings
from .process import assume_role, on_serve


class QuorateConfig(AppConfig):
    """The app's configuration."""

    name = "quorate.django"
    label = "quorate"

    def ready(self) -> None:
        checks.register(check_settings, TAG)
        checks.register(check_caches, TAG)
        checks.register(check_deployment, TAG, deploy=True)
        work.register_checks()
        on_serve(work.declare)
        assume_role()  # last, since it may start the member
