"""The Django example through a deploy and the loss of a host: python -m tests.faults.django_shop FOLDER

Three hosts run gunicorn, under the load of `shoppers.py`. One SQLite file stands in for their database server. Run this
in private namespaces, as `test_django_shop.py` does. It prints its figures as JSON, or fails with an assertion.
"""

import json
import os
import re
import shutil
import signal
import sqlite3
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from itertools import cycle, islice
from pathlib import Path

from tests.faults.lan import Lan, run
from tests.faults.service import HOSTS, WITHIN_S, Replica
from tests.faults.shoppers import CUSTOMERS, DOMAIN, PASSWORD, Browser, Failed, Shopper
from tests.support import timeouts
from tests.support.daemons import CHECKOUT, CLEAN_ENV
from tests.support.waiting import until

WORKERS = 2
SHOPPERS = 3
LIMIT = 100
ORDERS_PER_STEP = 10

SETTINGS = """
import logging
logging.basicConfig(level="INFO", format="%(levelname)s %(asctime)s [%(process)d] %(message)s")
DATABASES["default"]["NAME"] = BASE_DIR.parent / "db.sqlite3"
DATABASES["default"]["OPTIONS"] = {"timeout": 60, "transaction_mode": "IMMEDIATE"}
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]  # a real one would use up the CPU
EMAIL_BACKEND = "shop.mail.Stalling"
"""
MAIL = """
import os, time
from django.conf import settings
from django.core.mail.backends.dummy import EmailBackend

class Stalling(EmailBackend):
    def send_messages(self, messages):
        folder = settings.BASE_DIR.parent
        while (folder / "stall").exists():
            (folder / f"{os.environ['QUORATE_NAME']} {messages[0].subject}").touch()
            time.sleep(0.2)
"""
MIGRATION = """
from django.db import migrations, models

def fill(apps, editor):
    {code}

class Migration(migrations.Migration):
    dependencies = [("shop", "{after}"), ("auth", "__latest__")]
    operations = [migrations.RunPython(fill), {operation}]
"""
ADD_CUSTOMERS = f"""from django.contrib.auth.hashers import make_password
    users = apps.get_model("auth", "User").objects
    for number in range({CUSTOMERS}):
        users.create(username=f"customer{{number}}", email="a@example.com", password=make_password("{PASSWORD}"))
"""
# What each release appends to the files of the one before.
FIRST_RELEASE = {
    "config/settings.py": SETTINGS,
    "config/urls.py": 'from quorate.django.views import metrics\nurlpatterns += [path("quorate/metrics", metrics)]\n',
    "shop/mail.py": MAIL,
    "shop/migrations/0002_customers.py": MIGRATION.format(after="0001_initial", code=ADD_CUSTOMERS, operation=""),
}
SECOND_RELEASE = {
    "shop/models.py": "    note = models.TextField(null=True)\n",
    "shop/migrations/0003_note.py": MIGRATION.format(
        after="0002_customers",
        code='from django.core.cache import cache; cache.set("banner", "migrated", None)',
        operation='migrations.AddField("order", "note", models.TextField(null=True))',
    ),
    "shop/state.py": """
    banner: str

    @command
    def announce(self, banner: str) -> str:
        self.banner = banner
        return self.banner
""",
    "shop/views.py": """
def announce(request):
    from django.core.cache import cache
    return HttpResponse(member.calls.announce(cache.get("banner")))
""",
    "config/urls.py": 'urlpatterns += [path("announce", views.announce)]\n',
}


def new_release(previous, folder, additions):
    shutil.copytree(previous, folder, ignore=shutil.ignore_patterns(".*", "db.sqlite3*", "__pycache__"))
    for name, text in additions.items():
        with open(folder / name, "a", encoding="utf-8") as file:
            file.write(text)
    return folder


class Host(Replica):
    """A gunicorn master and its workers."""

    def __init__(self, name, folder, lan, secret):
        super().__init__(name, folder, lan, secret)
        self._environment |= {"DJANGO_SECRET_KEY": "shared", "DJANGO_ALLOWED_HOSTS": DOMAIN}
        self._probe = Browser("probe", Counter())
        self.is_starting = False

    def start(self, release):
        self.is_starting = True
        options = f"--workers {WORKERS} --threads 4 --keep-alive 0 --timeout 0 --no-control-socket"
        self._spawn("gunicorn", *options.split(), "--bind", self.address, "--chdir", release, "config.wsgi")

    def migrate(self, release):
        command = [*self._within, sys.executable, release / "manage.py", "migrate"]
        environment = {**CLEAN_ENV, "PYTHONPATH": str(CHECKOUT), **self._environment}
        ran = timeouts.run(command, WITHIN_S, environment, release)
        assert ran.returncode == 0, ran.stderr

    def kill(self):
        pids = run("ip", "netns", "pids", self.name).split()
        assert len(pids) == 1 + WORKERS
        for pid in sorted(map(int, pids)):  # the master first, which would replace a worker
            os.kill(pid, signal.SIGKILL)
        self.wait_for_exit(-signal.SIGKILL)

    def get(self, path):
        """Return a page; empty if the host cannot serve it."""
        assert self.process.poll() is None, f"{self.name} exited with {self.process.returncode}"
        with suppress(Failed):
            return self._probe.send(self, path).text
        return ""

    def wait_until_ready(self):
        until(lambda: self.get("/quorate/readyz") == "ok\n", f"for {self.name} to be ready", WITHIN_S, pause_s=0.2)
        self.is_starting = False

    def is_leader(self):
        return bool(re.search(r"(?m)^\w+server_is_leader\S* 1", self.get("/quorate/metrics")))


class Shop:
    """The hosts and their customers, of whom one is greedy, and exceeds the rate limit."""

    def __init__(self, folder):
        self._folder = folder
        self._lan = Lan(HOSTS)
        secret = run(sys.executable, "-m", "quorate", "secret", "generate").strip()
        self._hosts = [Host(name, folder, self._lan, secret) for name in HOSTS]
        self._shoppers = [Shopper(seed, self._hosts) for seed in range(SHOPPERS)]
        self._greedy = Browser("customer0", Counter())
        self._greedy_orders = []  # None for each that was refused
        self._greedy_failures = []
        self._interrupted = set()  # the orders whose tasks were running on the killed host

    def start(self, release):
        self._query("PRAGMA journal_mode = WAL")
        self._hosts[0].migrate(release)  # there is no cluster yet
        for host in self._hosts:
            host.start(release)
        for host in self._hosts:
            host.wait_until_ready()
        eventually(self._greedy.log_in, self._hosts[0])
        for shopper in self._shoppers:
            shopper.start()
        self._wait_for_orders()

    def deploy(self, release):
        self._hosts[0].migrate(release)
        self._wait_for_orders()
        for host in self._hosts:
            with self._rush(15):
                host.stop()
            host.start(release)
            host.wait_until_ready()
            self._wait_for_orders()
        self._until(lambda: all(host.get("/announce") == "migrated" for host in self._hosts), "for the new command")

    def kill_leader(self, release):
        """Kill the leader's host while it runs tasks, and bring it back once the others have finished those."""
        stall = self._folder / "stall"
        stall.touch()
        victim = self._until(self._busy_leader, "for the leader's host to run a task")
        others = [name for name in HOSTS if name != victim.name]
        with self._rush(30):
            loss = self._lan.lose([(victim.name, other) for other in others])  # a dead host closes no connections
            victim.kill()
        self._interrupted = self._stalled_orders(victim)
        stall.unlink()
        self._wait_for_orders()
        self._wait_for_tasks(self._interrupted)
        loss.remove()
        victim.start(release)
        victim.wait_until_ready()

    def check(self):
        """Return the run's figures."""
        with self._rush(LIMIT):
            self._wait_for_orders()
        for shopper in self._shoppers:
            shopper.stopping.set()
        self._until(lambda: not any(shopper.is_alive() for shopper in self._shoppers), "for the shoppers to leave")

        # The database also has the orders that were admitted, but not acknowledged.
        greedy = "SELECT id FROM auth_user WHERE username = 'customer0'"
        admitted = len(self._query(f"SELECT id FROM shop_order WHERE customer_id = ({greedy})"))
        assert LIMIT - len(self._greedy_failures) <= admitted <= LIMIT, f"J5: the rate limit admitted {admitted}"
        assert None in self._greedy_orders, "the rate limit was not reached"

        orders = {*self._orders(), *filter(None, self._greedy_orders)}
        self._wait_for_tasks(orders)
        logins = [browser for shopper in self._shoppers for browser in shopper.logins]
        for browser, host in zip(logins, cycle(self._hosts)):
            eventually(browser.check_login, host)
        return {
            "logins": len(logins),
            "tasks": len(orders),
            "interrupted": len(self._interrupted),
            "admitted": admitted,
            "responses": sum((shopper.statuses for shopper in self._shoppers), Counter()),
        }

    @contextmanager
    def _rush(self, count):
        """Have the greedy customer order at all hosts at once, during a block."""

        def order(host):
            try:
                self._greedy_orders.append(self._greedy.order(host))
            except Failed as failure:
                self._greedy_failures.append(failure)

        with ThreadPoolExecutor(6) as pool:
            results = pool.map(order, islice(cycle(self._hosts), count))
            next(results)
            yield
            list(results)

    def _busy_leader(self):
        return next((host for host in self._hosts if self._stalled_orders(host) and host.is_leader()), None)

    def _stalled_orders(self, host):
        return {int(path.name.split()[-1]) for path in self._folder.glob(f"{host.name} Order *")}

    def _orders(self):
        return [order for shopper in self._shoppers for order in shopper.orders]

    def _wait_for_orders(self):
        enough = len(self._orders()) + ORDERS_PER_STEP
        self._until(lambda: len(self._orders()) >= enough, "for orders to succeed")

    def _wait_for_tasks(self, orders):
        def pending():
            return orders - self._query("SELECT id FROM shop_order WHERE is_confirmed")

        self._until(lambda: not pending(), lambda: f"J4: the tasks of these orders are lost: {sorted(pending())}")

    def _until(self, condition, what):
        """Wait for a condition, but fail as soon as a shopper has a problem."""

        def check():
            result = condition()
            problems = [problem for shopper in self._shoppers for problem in shopper.problems]
            assert not problems, problems
            return result

        return until(check, what, WITHIN_S, pause_s=0.2)

    def _query(self, statement):
        with closing(sqlite3.connect(self._folder / "db.sqlite3", timeout=WITHIN_S)) as database:
            return {value for (value,) in database.execute(statement)}


def eventually(request, host):
    """Repeat a request until the host answers it. A wrong answer fails at once."""

    def is_answered():
        with suppress(Failed):
            request(host)
            return True
        return False

    until(is_answered, f"for {host.name} to answer", WITHIN_S)


def main(folder, planted="{}"):
    """`planted` has further additions to the first release, as JSON."""
    folder = Path(folder)
    example = new_release(CHECKOUT / "examples/django_shop", folder / "example", json.loads(planted))
    first = new_release(example, folder / "first", FIRST_RELEASE)
    second = new_release(first, folder / "second", SECOND_RELEASE)
    shop = Shop(folder)
    shop.start(first)
    shop.deploy(second)
    shop.kill_leader(second)
    print(json.dumps(shop.check()))


if __name__ == "__main__":
    main(*sys.argv[1:])
