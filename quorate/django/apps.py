"""What Django runs when `quorate.django` is among its `INSTALLED_APPS`."""

from __future__ import annotations

from django.apps import AppConfig
from django.core import checks

from . import work
from .cache.checks import check_caches, require_valid_caches
from .checks import TAG, check_deployment, check_schedules, check_settings
from .probes import bypass_middleware
from .process import assume_role, leave_real_state
from .roles import is_production_server


class QuorateConfig(AppConfig):
    """The app's configuration."""

    name = "quorate.django"
    label = "quorate"

    def ready(self) -> None:
        checks.register(check_settings, TAG)
        checks.register(check_caches, TAG)
        checks.register(check_schedules, TAG, deploy=True)
        checks.register(check_deployment, TAG, deploy=True)
        checks.register(leave_real_state, TAG)
        work.register_checks()
        bypass_middleware()
        if is_production_server():
            require_valid_caches()
        assume_role(work.declare)  # last, since it may start the member
