"""An app that does on import all that could start a member too early."""

from tests.support.daemons import free_ports

SETTINGS = """
    INSTALLED_APPS.insert(0, "quorate.django")
    QUORATE = {"MACHINE": "shop.state.Shop"}
    ALLOWED_HOSTS = ["127.0.0.1"]
    STATIC_ROOT = BASE_DIR / "static"
"""

# The models use the member, whose machine imports the models.
MODELS = """
    import os
    from pathlib import Path

    from django.db import models

    from quorate import Lock, Queue
    from quorate.django import member

    lock = Lock(member, "till")
    mail = Queue(member, "mail")

    @member.every(seconds=1)
    def tick(tick):
        Path(f"tick-{os.getpid()}").touch()

    @member.cron("@yearly")
    def take_stock(tick):
        pass

    @member.while_leader
    def lead(lead):
        Path(f"leads-{os.getpid()}").touch()

    class Sale(models.Model):
        pass
"""

STATE = """
    from quorate import Machine, command
    from shop.models import Sale

    class Shop(Machine):
        sold: int

        @command
        def sell(self) -> int:
            self.sold += 1
            return self.sold
"""

URLS = """
    from django.http import HttpResponse
    from django.urls import include

    from quorate.django import member

    urlpatterns += [
        path("quorate/", include("quorate.django.urls")),
        path("sell", lambda request: HttpResponse(member.calls.sell())),
    ]
"""

SELL = "from quorate.django import member; print('sold', member.calls.sell())"


def add_shop(project):
    project.configure(SETTINGS)
    project.append("shop/models.py", MODELS)
    project.append("shop/state.py", STATE)
    project.append("mysite/urls.py", URLS)


def production(project, members=1):
    """Return the variables of a real cluster's first member."""
    peers = [f"n{number}=127.0.0.1:{port}" for number, port in enumerate(free_ports(members), 1)]
    return {"QUORATE_NAME": "n1", "QUORATE_PEERS": ",".join(peers), "QUORATE_DATA_DIR": str(project.folder / "data")}


def pids(project, mark):
    """Return the processes that have run a "tick", or the job of one that "leads"."""
    return {int(path.name.partition("-")[2]) for path in project.folder.glob(f"{mark}-*")}


def has_data(project):
    return any(project.folder.rglob(".quorate-dev")) or (project.folder / "data").exists()
