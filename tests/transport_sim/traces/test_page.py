"""The page in a real browser: opened, scrubbed, clicked, searched, played, looked at."""

import base64
import json
from collections import Counter

import pytest
from selenium.webdriver.common.action_chains import ActionChains
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.ui import WebDriverWait

from quorate.transport_sim.traces.explain import explain
from tests.browser.browsers import SIZE, prefer, resize
from tests.transport_sim.traces import sample

EVENTS = [json.loads(line) for line in sample.lines(events=2_000)][1:-1]
VIOLATION = len(EVENTS) - 1
STATE_FIELDS = ("term", "vote", "role", "leader", "last_index", "last_term")
STATE_FIELDS += ("commit_index", "applied_index", "durable_index")


class Page:
    """The page as a person has it before them."""

    def __init__(self, browser, path):
        self.browser = browser
        browser.get_log("browser")
        browser.get(path.as_uri())
        self.wait(lambda: self.run("return window.quorate?.frames.drawn > 0"))

    def wait(self, condition):
        WebDriverWait(self.browser, 20, poll_frequency=0.02).until(lambda _: condition())

    def run(self, script, *arguments):
        return self.browser.execute_script(script, *arguments)

    def settle(self):
        """Waits until all that was asked for is drawn."""
        self.browser.execute_async_script(
            "const done = arguments[0]; requestAnimationFrame(() => requestAnimationFrame(() => done()))"
        )

    def by_id(self, id):
        return self.browser.find_element(By.ID, id)

    def text(self, id):
        self.settle()
        return self.by_id(id).text

    def press(self, *keys):
        ActionChains(self.browser).send_keys(*keys).perform()
        self.settle()

    @property
    def cursor(self):
        self.settle()
        return self.run("return quorate.cursor.number")

    @property
    def window(self):
        self.settle()
        return self.run("return [quorate.view.from, quorate.view.to]")

    def go_to(self, number):
        self.run("quorate.goTo(arguments[0])", number)
        self.settle()

    def chip(self, label):
        return self.browser.find_element(By.XPATH, f"//button[@class='chip'][normalize-space()='{label}']")

    def shown(self):
        self.settle()
        return self.run("return Array.from(quorate.filter.shown)")


@pytest.fixture(scope="module")
def file(trace, tmp_path_factory):
    path = tmp_path_factory.mktemp("page") / "run.html"
    explain(trace, path)
    return path


@pytest.fixture
def page(browser, file):
    opened = Page(browser, file)
    yield opened
    complaints = [entry["message"] for entry in browser.get_log("browser")]
    assert complaints == []


def states_after(number):
    """What the nodes are once an event and all before it have happened, told from the events alone."""
    nodes = {}
    for event in EVENTS[: number + 1]:
        if event["event"] in ("start", "state"):
            state = nodes.setdefault(event["node"], {})
            state.update({field: event[field] for field in STATE_FIELDS if field in event}, up=True)
        elif event["event"] == "crash":
            nodes[event["node"]]["up"] = False
    return nodes


def test_page_opens_at_the_violation(page):
    assert page.cursor == VIOLATION
    assert "S4 is broken: n3 commits another entry" in page.text("verdict")
    assert page.text("details").startswith("S4 is broken")
    left, right = page.window
    assert left < EVENTS[VIOLATION]["at"] < right


def test_page_opens_at_the_first_election_if_there_is_no_violation(browser, tmp_path):
    explain(sample.write(tmp_path / "run.ndjson", events=2_000, violation=False), tmp_path / "run.html")
    page = Page(browser, tmp_path / "run.html")

    first = next(number for number, event in enumerate(EVENTS) if event.get("role") == "leader")
    assert page.cursor == first
    left, right = page.window
    assert left < EVENTS[first]["at"] < right


def test_page_fits_the_width_of_a_phone(browser, file):
    resize(browser, 390, 844)
    try:
        page = Page(browser, file)
        page.settle()
        width = page.run("return document.documentElement.scrollWidth")
        cut_off = page.run(
            """return ['verdict', 'help-open', 'search', 'board', 'states-title', 'events', 'details'].filter((id) => {
                 const box = document.getElementById(id).getBoundingClientRect();
                 return box.width === 0 || box.left < 0 || box.right > innerWidth;
               })"""
        )
    finally:
        resize(browser, *SIZE)

    assert width == 390
    assert cut_off == []


def test_trace_content_is_rendered_as_text(page):
    assert "</script><b>& that is no markup" in page.text("details")
    assert page.run("return document.querySelectorAll('#details b, #events b, #verdict b').length") == 0


def test_page_loads_no_external_resources(page):
    assert page.run("return performance.getEntriesByType('resource').length") == 0


def test_table_shows_each_nodes_state_at_the_cursor(page):
    for number in [*range(0, VIOLATION, 97), 0, 1, 1023, 1024, 1025, VIOLATION]:
        page.go_to(number)
        expected = {}
        for node, state in states_after(number).items():
            values = [state["term"], state["vote"] or "–", state["leader"] or "–"]
            values += [f"{state['last_index']}@{state['last_term']}", state["commit_index"], state["applied_index"]]
            expected[node] = [*map(str, values), str(state["durable_index"])] if state["up"] else [""] * 7
        rows = page.run(
            "return [...document.querySelectorAll('#states tbody tr')].map(r => [...r.cells].map(c => c.textContent))"
        )

        assert {row[0]: row[2:9] for row in rows if row[0] in expected} == expected, number


def test_scrubbing_moves_the_cursor_through_time(page):
    middle = EVENTS[VIOLATION]["at"] // 2

    page.run(
        "const s = document.getElementById('scrubber'); s.value = arguments[0]; s.dispatchEvent(new Event('input'))",
        middle,
    )

    assert EVENTS[page.cursor]["at"] <= middle < EVENTS[page.cursor + 1]["at"]
    left, right = page.window
    assert left <= middle <= right
    assert page.text("clock").replace("\u2009", "") == f"{middle / 1e6:.6f} s"


def test_arrow_keys_step_through_the_events(page):
    page.go_to(500)
    page.press(Keys.ARROW_RIGHT)
    assert page.cursor == 501
    page.press(Keys.ARROW_LEFT, Keys.ARROW_LEFT)
    assert page.cursor == 499
    ActionChains(page.browser).key_down(Keys.SHIFT).send_keys(Keys.ARROW_RIGHT).key_up(Keys.SHIFT).perform()
    assert page.cursor == 509
    page.press(Keys.END)
    assert page.cursor == VIOLATION
    page.press(Keys.HOME)
    assert page.cursor <= 10


def test_shortcuts_jump_to_elections_faults_and_the_violation(page):
    elections = [n for n, e in enumerate(EVENTS) if e.get("role") == "leader" and e["event"] == "state"]
    faults = [n for n, e in enumerate(EVENTS) if e["event"] == "fault"]

    page.press(Keys.HOME, "e")
    assert page.cursor == elections[0]
    page.press(Keys.HOME, "f")
    assert page.cursor == faults[0]
    page.press("v")
    assert page.cursor == VIOLATION


def test_clicking_a_message_shows_its_details(page):
    number = next(
        n for n, e in enumerate(EVENTS) if n > 900 and e["event"] == "send" and e["message"]["type"] == "Append"
    )
    page.run("quorate.showAround(arguments[0] + 20, 60)", number)
    page.settle()
    x, y = page.run(
        """
        const {messages} = quorate.run, row = quorate.firstRow(arguments[0]);
        const box = document.getElementById('board').getBoundingClientRect();
        const at = quorate.layout.middle(messages.from[row]), to = quorate.layout.middle(messages.to[row]);
        const [x1, x2] = [quorate.view.toX(messages.start[row]), quorate.view.toX(messages.stop[row])];
        return [box.left + x1 + (x2 - x1) * 0.45, box.top + at + (to - at) * 0.45];
        """,
        number,
    )

    ActionChains(page.browser).move_by_offset(0, 0).perform()
    actions = ActionChains(page.browser)
    actions.w3c_actions.pointer_action.move_to_location(round(x), round(y))
    actions.perform()
    page.settle()
    assert page.by_id("tip").text.startswith(EVENTS[number]["node"])
    actions.w3c_actions.pointer_action.click()
    actions.perform()

    found = EVENTS[page.cursor]
    assert (found["event"], found.get("message", {}).get("type")) == ("send", "Append")
    details = page.text("details")
    assert f"{found['node']} → {found['to']}" in details
    assert "Arrives after" in details
    assert "prev_index" in details


def test_delivery_links_to_its_send_event_and_back(page):
    number = next(n for n, e in enumerate(EVENTS) if e["event"] == "deliver")
    sent = next(n for n, e in enumerate(EVENTS) if e["event"] == "send" and e["id"] == EVENTS[number]["id"])
    page.go_to(number)

    page.browser.find_element(By.XPATH, "//div[@id='details']//button[starts-with(., 'Sent')]").click()
    assert page.cursor == sent
    page.browser.find_element(By.XPATH, "//div[@id='details']//button[starts-with(., 'Arrives')]").click()
    assert page.cursor == number


def test_drawn_messages_match_the_trace(page):
    flights = page.run(
        "const m = quorate.run.messages; return [...m.fate].map((fate, row) => [m.send[row], fate, m.end[row]])"
    )
    fates = Counter(fate for _, fate, _ in flights)
    ends = Counter(event["event"] for event in EVENTS if event["event"] in ("deliver", "drop"))

    assert (fates[1], fates[2]) == (ends["deliver"], ends["drop"])
    for send, _, end in flights:
        assert EVENTS[send]["event"] == "send"
        if end >= 0:
            assert EVENTS[end]["id"] == EVENTS[send]["id"]


def test_search_jumps_to_matching_events(page):
    expected = [n for n, e in enumerate(EVENTS) if e["event"] == "send" and e["message"]["type"] == "VoteRequest"]
    page.go_to(0)

    page.press("/")
    page.press("event=send type=VoteRequest")
    page.wait(lambda: page.by_id("matches").text == f"{len(expected)} matches")
    for number in expected[:3]:
        page.press(Keys.ENTER)
        assert page.cursor == number
    ActionChains(page.browser).key_down(Keys.SHIFT).send_keys(Keys.ENTER).key_up(Keys.SHIFT).perform()
    assert page.cursor == expected[1]
    page.run("quorate.filter.search('')")
    assert len(page.shown()) == len(EVENTS)


def test_field_search_matches_exactly(page):
    page.run("quorate.filter.search('index=1 event=commit')")

    found = page.run("return Array.from(quorate.filter.found)")
    assert found == [n for n, e in enumerate(EVENTS) if e["event"] == "commit" and e["index"] == 1]


def test_event_kinds_can_be_hidden(page):
    before = len(page.shown())
    kinds = page.run("return Array.from(quorate.run.kinds)")

    page.chip("Heartbeats").click()

    assert len(page.shown()) == before - kinds.count(2) < before
    assert page.chip("Heartbeats").get_attribute("aria-pressed") == "false"
    page.chip("Heartbeats").click()
    assert len(page.shown()) == before


def test_events_can_be_filtered_by_node(page):
    page.browser.find_element(By.CSS_SELECTOR, "#lanes .node").click()

    for number in page.shown():
        event = EVENTS[number]
        about = {event.get(field) for field in ("node", "to", "from", "by")}
        assert "n1" in about or about == {None}


def test_wheel_and_drag_move_the_window(page):
    page.run("quorate.view.show(2e6, 3e6)")
    board = page.by_id("board")
    left, right = page.window

    ActionChains(page.browser).scroll_from_origin(_origin(board), 0, -240).perform()
    inner_left, inner_right = page.window
    assert left < inner_left < inner_right < right

    ActionChains(page.browser).drag_and_drop_by_offset(board, 200, 0).perform()
    moved_left, moved_right = page.window
    assert moved_left < inner_left
    assert moved_right - moved_left == pytest.approx(inner_right - inner_left)


def _origin(element):
    from selenium.webdriver.common.actions.wheel_input import ScrollOrigin

    return ScrollOrigin.from_element(element)


def test_space_key_plays_and_pauses(page):
    page.go_to(100)
    page.press(" ")
    assert page.by_id("play").get_attribute("aria-label") == "Pause"
    page.wait(lambda: page.cursor > 110)
    page.press(" ")
    stopped = page.cursor
    page.settle()
    assert page.cursor == stopped


def test_help_lists_the_keys(page):
    page.press("?")
    assert "next and previous election" in page.text("help")
    page.press(Keys.ESCAPE)
    assert not page.by_id("help").is_displayed()


def test_page_is_accessible_to_screen_readers(page):
    page.go_to(VIOLATION)
    assert "S4 is broken" in page.by_id("announcer").get_attribute("textContent")
    nameless = page.run(
        """return [...document.querySelectorAll('button, input, select')].filter((one) => one.offsetParent
             && !(one.getAttribute('aria-label') || one.textContent.trim())).map((one) => one.outerHTML)"""
    )
    assert nameless == []


@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_timeline_is_drawn_in_light_and_dark_mode(page, scheme):
    prefer(page.browser, scheme)
    page.run("quorate.view.show(0, quorate.run.lastTime)")
    page.settle()

    theme = page.run("return quorate.theme")
    seen = page.run(
        """const canvas = document.getElementById('diagram'), {width, height} = canvas;
           const bytes = canvas.getContext('2d').getImageData(0, 0, width, height).data, seen = {};
           for (let i = 0; i < bytes.length; i += 4) if (bytes[i + 3] === 255) {
             const hex = '#' + [0, 1, 2].map((k) => bytes[i + k].toString(16).padStart(2, '0')).join('');
             seen[hex] = (seen[hex] ?? 0) + 1;
           }
           return seen"""
    )
    prefer(page.browser, "light")

    assert theme["paper"] == ("#0e1216" if scheme == "dark" else "#fbfaf7")
    for name in ("leader", "follower", "pre-candidate", "violation"):
        assert seen.get(theme[name], 0) > 20, name
    assert len(base64.b64decode(page.browser.get_screenshot_as_base64())) > 50_000


def test_exploration_trace_shows_steps_instead_of_time(browser, tmp_path):
    header, *events = [json.loads(line) for line in sample.lines(events=60, nodes=3, violation=False)]
    header = {"trace": "quorate", "version": 1, "kind": "explore", "nodes": 3, "bounds": {}, "path": []} | {
        "members": header["members"],
        "election_timeout_ms": 300,
    }
    lines = [header, *({**event, "at": place * 1000} for place, event in enumerate(events))]
    (tmp_path / "run.ndjson").write_text("".join(json.dumps(line) + "\n" for line in lines), encoding="utf-8")
    explain(tmp_path / "run.ndjson", tmp_path / "run.html")

    page = Page(browser, tmp_path / "run.html")
    page.go_to(7)

    assert page.text("clock") == "step 7"
    assert page.text("run") == "exploration of 3 nodes"
    assert page.text("verdict") == "✓ every promise held"


# Scrubs and pans for ten frames, and returns the canvas calls that each frame made, by method.
COUNT_CANVAS_CALLS = """
const done = arguments[0], scrubber = document.getElementById('scrubber'), frames = [];
const prototype = CanvasRenderingContext2D.prototype, originals = {};
let calls = {};
for (const [name, {value}] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
  if (typeof value !== 'function' || name === 'constructor') continue;
  originals[name] = value;
  prototype[name] = function (...given) {
    calls[name] = (calls[name] ?? 0) + 1;
    return value.apply(this, given);
  };
}
const step = () => {
  calls = {};
  scrubber.value = quorate.view.from + quorate.view.span() * (0.3 + frames.length / 25);
  scrubber.dispatchEvent(new Event('input'));
  quorate.view.pan(quorate.view.span() * (frames.length % 2 ? 0.01 : -0.01));
  requestAnimationFrame(() => {  // runs after the page's own callback, in the same frame
    if (frames.push(calls) < 10) return step();
    Object.assign(prototype, originals);
    done(frames);
  });
};
step();
"""


def work_of_a_frame(page, window):
    """The most canvas calls that a frame makes with this time window in view."""
    page.run(f"quorate.view.show({window})")
    page.settle()
    frames = page.browser.execute_async_script(COUNT_CANVAS_CALLS)
    assert [calls.get("clearRect") for calls in frames] == [3] * 10, "each frame redraws all three canvases, once"
    return max(sum(calls.values()) for calls in frames)


def test_rendering_work_does_not_grow_with_the_trace(browser, file, tmp_path):
    """Both traces begin alike; the long one has 20,000 events, ten times as many."""
    explain(sample.write(tmp_path / "long.ndjson", events=20_000), tmp_path / "long.html")
    windows = {"whole run": "0, quorate.run.lastTime", "1 s": "1e6, 2e6", "0.1 s": "1.5e6, 1.6e6"}

    def measure(path):
        page = Page(browser, path)
        work = {name: work_of_a_frame(page, window) for name, window in windows.items()}
        return work | {"elements": page.run("return document.querySelectorAll('*').length")}

    short, long = measure(file), measure(tmp_path / "long.html")

    assert long["whole run"] < 2 * short["whole run"], "a histogram replaces arrows that are too many"
    assert (long["1 s"], long["0.1 s"]) == (short["1 s"], short["0.1 s"]), "only what is in view is drawn"
    assert long["elements"] == short["elements"], "only the visible rows of the event list exist"
