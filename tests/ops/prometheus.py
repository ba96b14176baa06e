"""A real Prometheus, installed by `tests/ops/fetch`."""

import json
import os
import re
import shutil
import subprocess
import urllib.parse
import urllib.request

from tests.docs.pages import CHECKOUT
from tests.support.daemons import free_ports
from tests.support.programs import unavailable
from tests.support.waiting import until

FETCHED = CHECKOUT / ".prometheus" / "usr" / "bin"
RULES = CHECKOUT / "ops" / "helm" / "quorate" / "files" / "prometheus" / "quorate.rules.yml"
EVERY = "500ms"
HASTE = 100  # by which the time that a rule looks back is shortened
SECONDS = {"s": 1, "m": 60, "h": 3600}
RANGE = re.compile(r"\[(\d+)([smh])\]")
MINUTES = re.compile(r"> \d+ \* 60\b")
PENDING = re.compile(r"^( +for:) \w+", re.MULTILINE)


def program(name):
    """Where `prometheus` or `promtool` is; skips the test, or fails it where they must be, if they are not here."""
    found = shutil.which(name, path=os.pathsep.join((os.environ.get("PATH", ""), str(FETCHED))))
    return found or unavailable(f"no {name} found: run tests/ops/fetch, or put it on PATH")


def promtool(*arguments, **settings):
    """What it says; fails the test if it finds anything wrong."""
    done = subprocess.run([program("promtool"), *map(str, arguments)], capture_output=True, text=True, **settings)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def hastened(query):
    """A query that looks back for seconds instead of minutes, and whose limits in minutes are as much shorter."""
    query = MINUTES.sub(rf"\g<0> / {HASTE}", query)
    return RANGE.sub(lambda found: f"[{int(found[1]) * SECONDS[found[2]] / HASTE:.0f}s]", query)


class Prometheus:
    """A server with the rules of the project, in a hurry: they look back for seconds, and fire after one.

    Args:
        folder: for its files.
        job: the name of the job that scrapes the members.
        targets: the HTTP addresses of the members.
    """

    def __init__(self, folder, job, targets):
        folder.mkdir()
        rules = folder / "rules.yml"
        rules.write_text(PENDING.sub(r"\1 1s", hastened(RULES.read_text(encoding="utf-8"))), encoding="utf-8")
        settings = {
            "global": {"scrape_interval": EVERY, "scrape_timeout": EVERY, "evaluation_interval": EVERY},
            "rule_files": [str(rules)],
            "scrape_configs": [{"job_name": job, "static_configs": [{"targets": targets}]}],
        }
        file = folder / "prometheus.yml"
        file.write_text(json.dumps(settings), encoding="utf-8")  # JSON is YAML, too
        self._address = f"127.0.0.1:{free_ports(1)[0]}"
        command = [
            program("prometheus"),
            f"--config.file={file}",
            f"--storage.tsdb.path={folder / 'data'}",
            f"--web.listen-address={self._address}",
        ]
        with open(folder / "log", "w", encoding="utf-8") as log:
            self._process = subprocess.Popen(command, stderr=log)
        until(self._is_ready, f"is Prometheus ready: {folder / 'log'}")

    def close(self):
        self._process.terminate()
        self._process.wait()

    def ask(self, query):
        """What a query finds at present: [(labels, value)]."""
        found = self._get("query", query=query)
        if found["resultType"] == "scalar":
            return [({}, float(found["result"][1]))]
        return [(each["metric"], float(each["value"][1])) for each in found["result"]]

    def rules(self):
        """The rules as it has loaded them, with the alerts of each."""
        return [rule for group in self._get("rules")["groups"] for rule in group["rules"]]

    def firing(self):
        """The alerts that fire: {(name, node): alert}, and each of them as (name, None), too."""
        alerts = [alert for alert in self._get("alerts")["alerts"] if alert["state"] == "firing"]
        return {
            (alert["labels"]["alertname"], node): alert
            for alert in alerts
            for node in (None, alert["labels"].get("node"))
        }

    def _get(self, what, **parameters):
        url = f"http://{self._address}/api/v1/{what}?{urllib.parse.urlencode(parameters)}"
        with urllib.request.urlopen(url, timeout=30) as answer:
            return json.load(answer)["data"]

    def _is_ready(self):
        assert self._process.poll() is None, "Prometheus has ended"
        try:
            with urllib.request.urlopen(f"http://{self._address}/-/ready", timeout=5) as answer:
                return answer.status == 200
        except OSError:
            return False
