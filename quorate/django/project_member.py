"""The member of a Django project."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Any

from django.core.exceptions import ImproperlyConfigured

from quorate.member.member import Member
from quorate.member.settings import settings_from
from quorate.runtime.settings import Settings

from .conf import guest_settings, machine_class, member_settings
from .isolation import isolation
from .roles import Role, current

if TYPE_CHECKING:
    from quorate.typed.machine import Machine

START_TIMEOUT_S = 15.0  # for the host's name to resolve; gunicorn kills a worker that takes 30 s to boot
# A cache write needs the GIL about ten times, at the owners of all hosts, while their requests compute. The figures
# behind this choice are in docs/benchmark.md.
OWNER_SWITCH_INTERVAL_US = 500

_NOT_DECLARED = (
    "its server has not started the project's tasks and schedules; a custom worker class of gunicorn must call "
    "super().init_process()"
)


class ProjectMember(Member[Any]):
    """A member on which any module can declare schedules, queues and locks as it is imported.

    The machine's module may import models, which is not possible that early. So the machine is imported only at the
    member's first use. Wrong settings are also reported only then, so that they do not stop a command that never uses
    the member, such as `collectstatic`.
    """

    def __init__(self) -> None:
        self._problem: str | None = None
        registry = None
        if current() is Role.SERVER:
            from prometheus_client import CollectorRegistry

            registry = CollectorRegistry()  # a member without one keeps no metrics
        # A server must answer its liveness check while its peers are down, so it does not wait for them.
        super().__init__(wait_ready=False, start_timeout=START_TIMEOUT_S, registry=registry)
        del self._machine  # so that the cached property below takes effect
        self._lifecycle.before_first_use = self._before_first_use
        if current() is Role.SERVER:
            self._lifecycle.why_no_work = _NOT_DECLARED
            self._lifecycle.owner_switch_interval_us = OWNER_SWITCH_INTERVAL_US

    def start(self) -> None:
        """Start a server's member. In other processes, this only checks the settings."""
        self._prepare()
        super().start()

    @cached_property
    def _machine(self) -> Callable[[], Any] | None:  # type: ignore[override]
        return machine_class()

    def _typed_machine(self) -> type[Machine]:
        if self._machine is None:
            raise AttributeError(
                '`calls` needs a machine; name its class, as in QUORATE = {"MACHINE": "shop.state.Shop"}'
            )
        return super()._typed_machine()

    def _resolve_settings(self, keywords: dict[str, Any]) -> Settings:
        role = current()
        if role is not Role.TEST:
            try:
                return guest_settings() if role is Role.GUEST else member_settings(is_guest=False)
            except ImproperlyConfigured as error:
                self._problem = str(error)
        return settings_from(None, {"guest": True}, environment={})  # these lead to no cluster

    def _before_first_use(self) -> None:
        self._prepare()
        if current() is Role.SERVER and self._lifecycle.process is None:
            self._lifecycle.defer()  # a module makes a call as it is imported, before `start`

    def _prepare(self) -> None:
        if current() is Role.TEST:
            isolation.adopt(self)
        elif self._problem is not None:
            raise ImproperlyConfigured(self._problem)
        self._lifecycle.settings = replace(self._lifecycle.settings, machine_class=self._machine)
