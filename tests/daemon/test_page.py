"""The status page in a real browser, against a real cluster whose leader is killed."""

import os

import pytest
from selenium.webdriver.common.by import By

from quorate import CommandFailed, Machine, Queue, command
from quorate.client.client import Client
from quorate.runtime.schedules import Progress
from tests.browser.browsers import browser, prefer, resize
from tests.bucket.conftest import bucket, s3_server
from tests.support.daemon_cluster import hand_over, trio
from tests.support.daemons import Daemon, bootstrapper, free_ports, leader_of
from tests.support.evictions import lose_results
from tests.support.metrics import scrape
from tests.support.rollout import Rollout
from tests.support.shell import Shell
from tests.support.troubled_jobs import store_troubled_jobs
from tests.support.unsaved import never_backed_up
from tests.support.waiting import until

__all__ = ["browser", "bucket", "s3_server"]

T = 30
PHONE = (390, 844)


class Page:
    """The page of a daemon as a person has it before them, in a window of its own."""

    def __init__(self, browser, daemon):
        self._browser = browser
        browser.switch_to.new_window("tab")
        self._window = browser.current_window_handle
        self.address = f"http://{daemon.http}/"
        browser.get(self.address)

    def run(self, script):
        self._browser.switch_to.window(self._window)
        return self._browser.execute_script(script)

    def text(self, selector):
        """What stands in an element, as it reads."""
        return " ".join(self.run(f"return document.querySelector({selector!r}).textContent").split())

    def until(self, selector, *words):
        until(lambda: all(word in self.text(selector) for word in words), f"{words} in {self.text(selector)!r}")

    def row(self, id):
        """The row of a node in the table, by the names of its columns."""
        return self.run(
            "return Object.fromEntries(Array.from(document.querySelectorAll('#nodes tbody tr'))"
            f".find((row) => row.cells[0].textContent === {id!r}).querySelectorAll('td,th')"
            ".values().map((cell) => [cell.dataset.label, cell.textContent]))"
        )

    def elements(self, selector):
        self._browser.switch_to.window(self._window)
        return self._browser.find_elements(By.CSS_SELECTOR, selector)


@pytest.fixture
def pages(browser):
    """Opens pages; they are closed, and the browser is as it was."""
    first = browser.current_window_handle
    browser.get_log("browser")
    yield lambda daemon: Page(browser, daemon)
    prefer(browser, "light")
    for handle in browser.window_handles:
        if handle != first:
            browser.switch_to.window(handle)
            browser.close()
    browser.switch_to.window(first)
    resize(browser, 1440, 900)


@pytest.fixture
def daemons(tmp_path, closing):
    """Three that run, each of which knows where the pages of the others are."""
    three = trio(tmp_path)
    where = ",".join(f"{daemon.id}={daemon.http}" for daemon in three)
    for daemon in three:
        daemon.arguments += ["--http-peers", where]
        closing(daemon).start()
    until(lambda: all(daemon.is_ready for daemon in three))
    return three


def refusals(browser):
    """What the browser complained of, but for members that are down."""
    return [entry for entry in browser.get_log("browser") if "net::ERR_" not in entry["message"]]


@pytest.mark.extended
def test_every_page_shows_the_new_leader_after_a_kill(daemons, browser, pages, closing):
    leader = leader_of(daemons)
    survivor, other = (daemon for daemon in daemons if daemon is not leader)
    term = leader.status["term"]
    lost, page = pages(leader), pages(survivor)
    client = closing(Client([daemon.client_address for daemon in daemons]))
    for number in range(30):
        client.put(f"k{number}", "v", timeout=T)

    # A page of a follower knows what only the leader knows: how far each log goes.
    page.until("#verdict", f"All is well: {leader.id} leads in term {term}")
    until(lambda: page.row(other.id)["lag"] == "up to date ✓")
    commit = leader.status["commit_index"]
    until(lambda: page.text("#committed") == f"{commit}")
    # Another member may have told what is committed: what the leader tells of itself is a message of its own.
    until(lambda: page.row(leader.id) | {"contact": "", "disk": ""} == {
        "node": leader.id, "role": "★ leader", "term": f"{term}", "committed": f"{commit}", "applied": f"{commit}",
        "lag": "leads", "contact": "", "disk": "",
    })  # fmt: skip
    page.until("#ticker", f"{leader.id} is elected in term {term}", f"{survivor.id} follows {leader.id} in term {term}")
    page.until("#ring-told", f"{leader.id}: leader", f"{other.id}: follower")
    assert len(page.elements("#ring .spoke:not(.cut)")) == 2
    assert not page.elements("#notice:not([hidden])")
    assert refusals(browser) == []

    leader.kill()

    for watched in (page, lost):
        watched.until("#verdict", leader.id, "does not respond")
        until(lambda watched=watched: watched.row(leader.id)["role"] == "✕ not responding")
    next_leader = until(lambda: leader_of(daemons))
    next_term = next_leader.status["term"]
    assert next_term > term
    for watched in (page, lost):
        watched.until("#verdict", f"{next_leader.id} leads in term {next_term}")
        watched.until("#ticker", f"{next_leader.id} stands for election in term {next_term}")
        watched.until("#ticker", f"{next_leader.id} is elected in term {next_term}")
        assert watched.row(next_leader.id)["role"] == "★ leader"
        assert len(watched.elements("#ring .knot.missed")) == 1
        assert len(watched.elements("#ring .spoke.cut")) == 1
    assert page.run("return document.title") == f"▲ {next_leader.id} leads, term {next_term} · Quorate"

    # Who watched the killed one is told so, and where to go.
    lost.until("#notice", f"{leader.id}, which served this page, cannot be reached", survivor.id, other.id)
    links = [link.get_attribute("href") for link in lost.elements("#notice a")]
    assert sorted(links) == sorted(f"http://{daemon.http}/" for daemon in (survivor, other))
    assert not page.elements("#notice:not([hidden])")

    # It comes back. Without a list of the others it tells what it knows itself, and tells nothing to the others' pages.
    arguments = leader.arguments
    leader.arguments = arguments[: arguments.index("--http-peers")]
    leader.start()
    until(lambda: not lost.elements("#notice:not([hidden])"))
    page.until("#ticker", f"{leader.id} responds again")
    page.until("#verdict", f"{next_leader.id} leads in term {next_term}; the page of {leader.id} cannot be reached")
    alone = pages(leader)
    alone.until("#verdict", f"{next_leader.id} leads in term {next_term}, says {leader.id}")
    alone.until("#source", "Start the members with --http-peers")
    assert alone.row(next_leader.id)["role"] == "★ leader"
    assert alone.row(next_leader.id)["applied"] == "–"
    leader.stop()
    leader.arguments = arguments
    leader.start()
    for watched in (page, lost):
        watched.until("#verdict", f"All is well: {next_leader.id} leads in term {next_term}")

    # An end in good order is told from a loss, and is none for ever.
    next_leader.stop()
    page.until("#ticker", f"{next_leader.id} is shutting down", f"{next_leader.id} transfers leadership to")
    page.until("#verdict", f"{next_leader.id} does not respond")
    next_leader.start()
    page.until("#verdict", "All is well")
    page.until("#ticker", f"{next_leader.id} has started", f"{next_leader.id} responds again")


def test_page_supports_phones_dark_mode_and_screen_readers(tmp_path, browser, pages, closing):
    ports = free_ports(3)
    id = "<b>n1</b>"  # it is a name like others, and no markup
    daemon = closing(Daemon("n1", tmp_path, ports, f"{id}=127.0.0.1:{ports[0]}"))
    daemon.arguments[daemon.arguments.index("--name") + 1] = id
    daemon.start()
    until(lambda: daemon.is_ready)
    page = pages(daemon)
    page.until("#verdict", f"{id} leads in term 1")
    page.until("#ticker", f"{id} is elected in term 1, by {id}")
    assert page.row(id)["role"] == "★ leader"
    assert page.elements("main b b, #ticker b, #nodes b, #ring b") == []

    resize(browser, *PHONE)
    assert page.run("return document.documentElement.scrollWidth") == PHONE[0]
    light = page.run("return getComputedStyle(document.body).backgroundColor")
    prefer(browser, "dark")
    assert page.run("return getComputedStyle(document.body).backgroundColor") != light

    assert page.run("return document.querySelector('#verdict').getAttribute('role')") == "status"
    assert page.text("#ring-told") == f"Term 1. {id}: leader."
    assert [heading.text for heading in page.elements("main h2")][:2] == ["Members", "Log"]
    assert refusals(browser) == []


@pytest.mark.parametrize("pattern", ["payments-production-quorate-{}", "db{}.payments.production.example"])
def test_long_ids_keep_the_part_that_differs(tmp_path, browser, pages, closing, pattern):
    ids = [pattern.format(number) for number in range(3)]
    ports = free_ports(5)
    peers = ",".join(f"{id}=127.0.0.1:{port}" for id, port in zip(ids, (ports[0], *ports[3:]), strict=True))
    daemon = closing(Daemon(ids[0], tmp_path, ports[:3], peers, ["--no-join"])).start()
    until(lambda: daemon.status)
    page = pages(daemon)
    page.until("#nodes", *ids)

    for width, height in ((1440, 900), PHONE):
        resize(browser, width, height)
        assert page.run("return document.documentElement.scrollWidth") <= width
        for selector in ("#ring .id", "#bars b", "#nodes tbody th"):
            shown = page.run(
                f"return Array.from(document.querySelectorAll({selector!r}))"
                ".filter((name) => name instanceof SVGElement || name.scrollWidth <= name.clientWidth)"
                ".map((name) => name.textContent)"
            )
            assert ["".join(filter(str.isdigit, name)) for name in shown] == ["0", "1", "2"], selector


@pytest.mark.contract("A4")
def test_unprintable_id_is_shown_escaped(tmp_path, closing, pages):
    daemon = closing(bootstrapper(tmp_path)).start()
    until(lambda: daemon.is_ready)
    closing(Client(daemon.client_address)).cluster.add_member(
        "n2\N{SOFT HYPHEN}\N{ZERO WIDTH SPACE}", "h:1", 7, learner=True, timeout=T
    )

    page = pages(daemon)
    page.until("#nodes", "n2\\xad\\u200b")
    titles = page.run("return Array.from(document.querySelectorAll('[title]')).map((element) => element.title)")
    assert "n2\\xad\\u200b" in titles


def test_page_shows_a_rollout_with_its_labels_as_text(tmp_path, closing, pages):
    cluster = closing(Rollout(tmp_path)).begin("<b>v1</b>")
    page = pages(cluster.members["n1"])
    cluster.deploy("n3", 2, "<i>v2</i>")

    page.until("#release", "In force: <b>v1</b> (code ", "n3 has other code: <i>v2</i> (code ", "A switch waits for")
    assert page.elements("#release")[0].is_displayed()
    until(lambda: page.elements("#verdict.well"))  # its words depend on who leads
    later = """
        const { cluster } = window.quorate;
        const release = { ...cluster.release, mixed_s: 900 };
        return import("./verdict.js").then(({ verdict }) => verdict({ ...cluster, release }, []).words);
    """
    until(lambda: "n3 still has other code" in page.run(later))


@pytest.mark.contract("M26")
def test_page_status_and_metrics_show_unsaved_changes_and_then_the_backup(tmp_path, pages, bucket):
    with never_backed_up(tmp_path, bucket) as daemon:
        page, shell = pages(daemon), Shell("--endpoints", daemon.client_address)

        def status():
            return shell("status", env={"COLUMNS": "300"})

        page.until("#bucket", f"{bucket.url}: no backup is known", "Changes have been unsaved", "n1: access is denied")
        page.until("#verdict", "n1 has a problem with the bucket")
        assert page.elements("#verdict.care")
        assert page.elements("#bucket")[0].is_displayed()
        assert f"bucket {bucket.url}: no backup is known, changes unsaved for 0:" in status()
        assert "n1: access is denied" in status()
        assert scrape(daemon)["bucket_unsaved_seconds",] > 0
        assert ("bucket_backup_age_seconds",) not in scrape(daemon)

        bucket.fault = None

        page.until("#verdict", "All is well")
        page.until("#bucket", f"{bucket.url}: the newest backup is ", "No changes are unsaved")
        assert len(page.elements("#bucket li")) == 2
        assert status().endswith(" old, no unsaved changes\n")
        assert scrape(daemon)["bucket_unsaved_seconds",] == 0
        assert scrape(daemon)["bucket_backup_age_seconds",] > 0

        later = """
            const { cluster } = window.quorate;
            const bucket = { url: "s3://<b>/x", backup_age_s: 1e6, unsaved_s: %d };
            const modules = Promise.all([import("./verdict.js"), import("./bucket.js")]);
            return modules.then(([{ verdict }, { drawBucket }]) => {
                drawBucket({ ...cluster, bucket });
                return [verdict({ ...cluster, bucket }, []).words, document.querySelector("#bucket li").textContent];
            });
        """
        idle, line = page.run(later % 0)
        assert idle.startswith("All is well")
        assert line == "s3://<b>/x: the newest backup is 12 days old"
        assert page.run(later % 960)[0].startswith("n1 leads")
        assert page.run(later % 960)[0].endswith("; changes have been unsaved for 16 min")


class Dice(Machine):
    """Has another state on each member that has its own `FACE`."""

    face: str

    @command
    def roll(self) -> str:
        self.face = os.environ["FACE"]
        return self.face

    @command
    def fail(self) -> None:
        raise ValueError


def test_diverged_replicas_turn_the_page_red(tmp_path, closing, pages):
    three = trio(tmp_path)
    for daemon, face in zip(three, "123", strict=True):  # with a majority, they would heal
        closing(daemon).start(options=("--machine", f"{__name__}:Dice"), environment={"FACE": face})
    until(lambda: all(daemon.is_ready for daemon in three))
    endpoints = [daemon.client_address for daemon in three]
    hand_over(closing(Client(endpoints, machine=Dice)), three, three[0])
    leader, follower = pages(three[0]), pages(three[1])
    leader.until("#verdict", "All is well")

    dice = closing(Dice.client(endpoints))
    dice.roll(timeout=T)
    with pytest.raises(CommandFailed):
        dice.fail(timeout=T)  # which calls for a comparison

    # These pages reach only their own member, so the follower's shows what that member itself reports.
    for page, ids in [(leader, "n2 and n3"), (follower, "n2")]:
        page.until("#verdict", f"Replicas have diverged: the state of {ids} differs")
        assert page.elements("#verdict.grave")


def test_page_shows_troubled_jobs_and_groups_first_with_their_names_as_text(tmp_path, browser, pages, closing):
    daemon = closing(bootstrapper(tmp_path)).start()
    until(lambda: daemon.is_ready)
    client = closing(Client([daemon.client_address]))
    page = pages(daemon)
    page.until("#verdict", "leads")
    assert not page.elements(".store:not([hidden]), #bucket-card:not([hidden])")

    name = "z<img src=x>" + 150 * "z"
    recovered = Progress("every 1 s", 10**13, failed_ms=1000, failures=2)
    client.put("quorate/schedules/recovered", recovered.encode(), timeout=T)
    store_troubled_jobs(client, name)
    lose_results(client, 3)
    client.put(f"quorate/evictable/{name}/page", "", timeout=T)
    for number in range(14):
        Queue(client, f"q{number}", int).put(number, timeout=T)

    page.until("#queues-title", "12 of 15")
    assert page.text("#verdict.care .words").endswith("; 1 queue has 1 dead letter")
    assert "All is well" not in page.text("#verdict")
    for table, cells in (
        ("queues", [name, "1", "0", "0", "1", "60 min"]),
        ("schedules", [name, "every 60 s", "failing", "60 min late"]),
        ("groups", ["tasks", "13.1 KiB", "16.0 KiB, shared", "3", "task results evicted: 3"]),
    ):
        assert page.run(f"return Array.from({table}.tBodies[0].rows[0].cells, (cell) => cell.textContent)") == cells
    assert len(page.elements(".store:not([hidden]) tbody tr")) == 12 + 2 + 2
    assert "(2 given up)" in page.text("#schedules tbody tr:last-child")
    assert page.text("#groups tbody tr:last-child th") == name
    resize(browser, *PHONE)
    assert page.run("return document.documentElement.scrollWidth") <= PHONE[0]
    assert refusals(browser) == []

    Shell("--endpoints", daemon.client_address, "--timeout", str(T))("queue", "discard", name, "--all")
    page.until("#verdict", "All is well")
