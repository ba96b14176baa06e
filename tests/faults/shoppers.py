"""Browsers that use the Django example, and remember what it has acknowledged."""

import random
import threading
from collections import Counter
from contextlib import suppress

import httpx

DOMAIN = "shop.test"
PASSWORD = "password"
CUSTOMERS = 500
PAUSE_S = 0.5


class Failed(Exception):
    """The host was down, or answered with a server error. The request may have taken effect."""


class Balancer(httpx.HTTPTransport):
    """Sends each request to the host that it names, so that all hosts share one domain, and therefore the cookies."""

    def __init__(self):
        super().__init__(verify=False)  # there is no TLS, and loading the certificates is slow

    def handle_request(self, request):
        url = request.url.copy_with(netloc=request.extensions["address"].encode())
        parts = {"headers": request.headers, "stream": request.stream, "extensions": request.extensions}
        return super().handle_request(httpx.Request(request.method, url, **parts))


class Browser:
    """A cookie jar, which drops its session if a response says so."""

    def __init__(self, username, statuses):
        self.username = username
        self._statuses = statuses
        self._http = httpx.Client(base_url=f"http://{DOMAIN}", transport=Balancer(), timeout=60, trust_env=False)

    def log_in(self, host):
        self.send(host, "/login")
        response = self.send(host, "/login", username=self.username, password=PASSWORD)
        assert response.status_code == 302, f"{host.name} refused the login of {self.username}"

    def check_login(self, host):
        assert f"Orders of {self.username}<" in self.send(host, "/").text, f"{self.username} got another page"

    def order(self, host):
        """Return the order's id; None if the rate limit has refused it."""
        response = self.send(host, "/", item="tea")
        return None if response.status_code == 429 else int(response.headers["Location"].removeprefix("/#order-"))

    def send(self, host, path, **form):
        if form:
            form["csrfmiddlewaretoken"] = self._http.cookies["csrftoken"]
        try:
            response = self._http.request(
                "POST" if form else "GET", path, data=form, extensions={"address": host.address}
            )
        except httpx.TransportError as error:
            self._statuses[type(error).__name__] += 1
            raise Failed from error
        self._statuses[response.status_code] += 1
        # Django answers 400 if a session disappears during a request.
        is_lost = response.status_code == 400 or response.headers.get("Location", "").startswith("/login")
        assert not is_lost, f"J3: {host.name} has lost the login of {self.username}"
        if response.is_server_error:
            raise Failed
        return response


class Shopper(threading.Thread):
    """Logs in at one host, orders at another, and returns to an earlier login at a third, again and again."""

    def __init__(self, seed, hosts):
        super().__init__(daemon=True)
        self.logins = []
        self.orders = []
        self.problems = []
        self.statuses = Counter()
        self.stopping = threading.Event()
        self._chance = random.Random(seed)
        self._hosts = hosts

    def run(self):
        try:
            while not self.stopping.wait(self._chance.uniform(0, 2 * PAUSE_S)):
                # A starting host would hold every shopper in its backlog, and so take the load off the others.
                hosts = [host for host in self._hosts if not host.is_starting]
                self._chance.shuffle(hosts)
                self._visit(hosts[0], hosts[1], hosts[-1])
        except Exception as error:
            self.problems.append(repr(error))

    def _visit(self, first, second, third):
        browser = Browser(f"customer{self._chance.randrange(1, CUSTOMERS)}", self.statuses)
        with suppress(Failed):
            browser.log_in(first)
            self.logins.append(browser)
            order = browser.order(second)
            assert order is not None, f"J5: {browser.username} was refused below the limit"
            self.orders.append(order)
        with suppress(Failed):
            if self.logins:
                self._chance.choice(self.logins).check_login(third)
            assert browser.send(third, "/bestsellers").status_code == 200
