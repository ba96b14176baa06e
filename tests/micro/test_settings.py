"""`board.json` as people write it gives the clean result or one line with the cause, on every interpreter."""

import json
import random
import subprocess
from pathlib import Path

import pytest

from quorate.micro import settings
from tests.micro.settings_verdicts import verdict

CHECKOUT = Path(__file__).resolve().parents[2]
KEY, PASSWORD = "93d7" * 16, "hunter2hunter2"
PEERS = {id: {"address": f"udp://192.168.1.{host}:7400", "key": KEY} for id, host in (("b", 12), ("c", 13))}
CLEAN = {"id": "a", "link": "udp://0.0.0.0:7400", "peers": PEERS, "witness": False}
TEXT = json.dumps(CLEAN, indent=1)
RADIO = {"link": "espnow:6", "peers": {"b": {"address": "espnow://a4:cf:12:0b:5e:02", "key": KEY}}}


def adding(line):
    """The clean file, with this as its line 2."""
    return TEXT.replace("{", "{\n " + line, 1).encode()


def changing(**changes):
    return json.dumps(CLEAN | changes).encode()


def with_peer(**changes):
    return changing(peers=PEERS | {"b": PEERS["b"] | changes})


# The content, and the settings that it adds to the clean ones.
ACCEPTED = {
    "byte-order mark": (b"\xef\xbb\xbf" + TEXT.encode(), {}),
    "CRLF": (adding("// kitchen").replace(b"\n", b"\r\n"), {}),
    "CR": (adding("// kitchen").replace(b"\n", b"\r"), {}),
    "comments": (b"# one\n" + adding('/* "join": true,\n */ // it\'s {') + b" // end", {}),
    "comment in Latin-1": (adding("// Küche").decode().encode("latin-1"), {}),
    "no-break space": (TEXT.replace(" ", "\xa0").encode(), {}),
    "Python": (
        adding("'watchdog': True, 'join': False, 'pins': None,"),
        {"watchdog": True, "join": False},
    ),
    "slashes in text": (adding('"files": "a//b#c/*",'), {"files": "a//b#c/*"}),
    "comment in config": (adding('"config": {"_why": "slow"},'), {"config": {}}),
    "comment among peers": (changing(peers=PEERS | {"_note": "upstairs"}), {}),
    "escapes in wifi": (
        adding(r'"wifi": {"ssid": "K\u00fcche \ud83c\udf45", "password": "a\\b\"c\/d"},'),
        {"wifi": {"ssid": "Küche 🍅", "password": 'a\\b"c/d'}},
    ),
    # The boards of e54d83b ran all of these.
    "missing comma": (TEXT.replace(",", "").encode(), {}),
    "trailing comma": (TEXT.replace("false", "false,").encode(), {}),
    "wrong bracket": (adding('"pins": {"led": 02],'), {"pins": {"led": 2}}),
    "trailing NULs": (TEXT.encode() + bytes(9), {}),
    "flags as numbers": (adding('"watchdog": 1, "join": 0,'), {"watchdog": True, "join": False}),
    "true in quotes": (adding('"watchdog": "true",'), {"watchdog": True}),
    "nulls": (adding('"pins": null, "config": [], "watchdog": null,'), {}),
    "pin by name": (adding('"pins": {"led": "LED", "button": 0},'), {"pins": {"led": "LED", "button": 0}}),
    "size as a float": (adding('"map_bytes": 8e3,'), {"map_bytes": 8000}),
    "comment keys": (adding('"_comment": "C:\\Users\nme", "_comment": "two", "//": 1, "comment": "",'), {}),
    "repeated setting": (adding('"witness": false,'), {}),
    "own settings": (adding('"app": {"rooms": [1, {"t": -21.5}]},'), {"app": {"rooms": [1, {"t": -21.5}]}}),
    "id like a comment": (changing(peers={"_b": PEERS["b"]}), {"peers": {"_b": PEERS["b"]}}),
    "ESP-NOW": (changing(**RADIO), RADIO),
}

# The content, and a part of the one warning.
IGNORED = {
    "own setting": (adding('"room": "kitchen",'), "room is not a setting and is ignored; if it is your own, move it"),
    "own setting like id": (adding('"ip": "192.168.1.11",'), "ip is not a setting"),
    "own pin": (adding('"pins": {"led": 2, "led2": 3},'), "pins.led2 is not a setting"),
    "capital": (adding('"Watchdog": true,'), 'Watchdog is not a setting and is ignored; did you mean "watchdog"?'),
    "singular": (adding('"pin": 4,'), 'did you mean "pins"? If it is your own, move it under "app"'),
    "no unit": (adding('"capacity": 200,'), 'did you mean "capacity_bytes"? If it is your own, move it under "app"'),
    "own setting like join": (adding('"joint": "elbow",'), 'move it under "app"'),
    "own id": (adding('"ID": 7,'), 'move it under "app"'),
    "misspelt pin": (adding('"pins": {"lde": 2},'), 'pins.lde is not a setting and is ignored; did you mean "led"?'),
    "outside config": (adding('"election_timeout_ms": 3000,'), 'write "config": {"election_timeout_ms": ...}, or'),
    "pin outside pins": (adding('"led": 2,'), 'move it under "pins"'),
    "watchdog timeout": (adding('"watchdog": 30000,'), "watchdog is only on or off"),
    "password as a name": (
        adding(f'"wifi": {{"ssid": "x", "password": "", "{PASSWORD}": ""}},'),
        "wifi.* is not a setting",
    ),
}

# The boards of e54d83b ignored `wifi` and `clients`, so these must start. The content, and a part of the one warning.
DROPPED = {
    "misspelt in wifi": (adding('"wifi": {"ssid": "x", "pass": "y"},'), 'did you mean "password"?'),
    "password as a number": (adding('"wifi": {"ssid": "x", "password": 12345678},'), "wifi.password must be text"),
    "no ssid": (adding(f'"wifi": {{"password": "{PASSWORD}"}},'), "wifi.ssid is missing"),
    "key as an id": (changing(clients={KEY: 1}), "clients.* must be in braces"),
    "wifi with a radio": (changing(**RADIO, wifi={"ssid": "x"}), "wifi cannot be used with ESP-NOW"),
    "client named as a member": (changing(clients={"b": {"key": KEY}}), "clients.b has the id of a member"),
    "own wifi": (adding('"wifi": ["home", "hunter2"],'), "wifi is ignored, because wifi must be in braces"),
    "password elsewhere": (adding('"wifi": {"ssid": "home"},'), 'wifi.password is missing; add it, as ""'),
    "own clients": (adding('"clients": 4,'), "clients is ignored, because clients must be in braces"),
    "capitals": (adding('"WiFi": {"ssid": "x", "password": ""},'), 'is ignored; did you mean "wifi"?'),
    "singular": (adding('"client": "mqtt-7",'), 'is ignored; did you mean "clients"?'),
}

# The content, and a part of the error.
REFUSED = {
    "empty": (b" \n", "the file is empty"),
    "huge": (adding("// " + "x" * 70_000), "too large"),
    "UTF-16": (TEXT.encode("utf-16"), "UTF-16, or not text; save it as UTF-8"),
    "UTF-16 without a mark": (TEXT.encode("utf-16-be"), "UTF-16"),
    "Latin-1": (adding('"files": "Küche",').decode().encode("latin-1"), "line 2: this is not UTF-8"),
    "smart quotes": (adding("“watchdog”: true,"), "line 2: a typographic quote"),
    "smart closing quote": (adding(f'"wifi": {{"password": "{PASSWORD}”}},'), "line 2: a closing quote is missing"),
    "no quotes": (adding(f'"wifi": {{"password": {PASSWORD}}},'), 'line 2: expected "text in quotes"'),
    "no value": (adding('"pins": {"led": },'), "line 2: a name or a value is missing"),
    "key without a name": (TEXT.replace('"key":', "").encode(), "line 7: a name or a value is missing"),
    "thousands": (adding('"map_bytes": 8,192,'), "line 2: a name or a value is missing"),
    "truncated": (TEXT[:-2].encode(), "line 1: a bracket is never closed"),
    "after the end": (TEXT.encode() + b'\n"watchdog": true', "line 16: all settings must be inside one pair"),
    "endless comment": (adding("/* kitchen"), "line 2: this comment never ends"),
    "deep": (adding('"app": ' + "[" * 5000), "line 2: brackets are nested too deeply"),
    "backslash in a password": (adding(r'"wifi": {"ssid": "x", "password": "a\word"},'), "must be doubled"),
    "set twice": (adding('"witness": true,'), "line 15: witness is set twice"),
    "peer twice": (TEXT.replace('"c"', '"b"').encode(), "line 9: peers.b is set twice"),
    "misspelt beside false": (adding('"witnes": true,'), 'did you mean "witness"?'),
    "misspelt in a peer": (with_peer(jion=True), 'peers.b.jion is not a setting; did you mean "join"?'),
    "misspelt in config": (adding('"config": {"election_timeout": 3000},'), 'did you mean "election_timeout_ms"?'),
    "unknown in config": (adding('"config": {"speed": 3},'), "config.speed is not a setting; choose from"),
    "number in quotes": (adding('"map_bytes": "8192",'), "map_bytes must be a whole number"),
    "true for a number": (adding('"capacity_bytes": true,'), "capacity_bytes must be a whole number"),
    "false in quotes": (adding('"watchdog": "false",'), "watchdog must be true or false, without quotes"),
    "pin in quotes": (adding('"pins": {"led": "2"},'), "pins.led must be a number without quotes"),
    "pins as a list": (adding('"pins": [2, 0],'), "pins must be in braces"),
    "no id": (changing(id=None), "id is missing"),
    "short key": (with_peer(key=KEY[1:]), "peers.b.key must be 64 hexadecimal digits"),
    "key as an address": (with_peer(address=KEY), "peers.b.address must be like udp://"),
    "octet": (with_peer(address="udp://192.168.1.300:7400"), "peers.b.address must be like"),
    "IPv6": (changing(link="udp://[::]:7400"), "link must be like udp://0.0.0.0:7400"),
    "channel": (changing(**RADIO | {"link": "espnow:14"}), "channel from 1 to 13"),
    "UDP peer of a radio": (changing(link="espnow:6"), "peers.b.address must be like espnow://"),
    "own peer": (changing(id="b"), "peers lists this board's own id"),
    "small log": (adding('"capacity_bytes": 1024,'), "capacity_bytes must be 4096 or more"),
    "timing": (adding('"config": {"election_timeout_ms": 100},'), "config.heartbeat_interval_ms must be at most"),
    "only witnesses": (changing(witness=True, peers={}), "witnesses must be at most half"),
}


@pytest.fixture
def file(tmp_path):
    return tmp_path / "board.json"


def is_one_safe_line(message, file):
    return (
        message.startswith(f"{file}: ") and message.isprintable() and KEY[:8] not in message and "hunter" not in message
    )


@pytest.mark.parametrize(("content", "added"), ACCEPTED.values(), ids=ACCEPTED)
@pytest.mark.contract("B8")
def test_unambiguous_file_gives_the_clean_result(file, content, added):
    file.write_bytes(content)

    assert verdict(str(file)) == (CLEAN | added, [])


@pytest.mark.parametrize(("content", "part"), IGNORED.values(), ids=IGNORED)
def test_setting_without_effect_gives_one_warning(file, content, part):
    file.write_bytes(content)

    result, [warning] = verdict(str(file))

    assert result["peers"] == PEERS
    assert part in warning
    assert is_one_safe_line(warning, file)


@pytest.mark.parametrize(("content", "part"), DROPPED.values(), ids=DROPPED)
def test_unusable_wifi_or_clients_is_dropped_with_one_warning(file, content, part):
    file.write_bytes(content)

    result, [warning] = verdict(str(file))

    assert not result.keys() & {"wifi", "clients"}
    assert part in warning
    assert is_one_safe_line(warning, file)


@pytest.mark.parametrize(("content", "part"), REFUSED.values(), ids=REFUSED)
@pytest.mark.contract("B8")
def test_mistake_gives_one_line_without_secrets(file, content, part):
    file.write_bytes(content)

    error, warnings = verdict(str(file))

    assert part in error
    assert is_one_safe_line(error, file)
    assert warnings == []


def test_missing_file_names_the_command_that_creates_it(file):
    with pytest.raises(ValueError, match=r"board\.json: there is no such file; .* `quorate boards create`"):
        settings.load(str(file))


def damaged(count):
    """Yield a file with every kind of setting, each time with a slip of the keyboard or two."""
    rng = random.Random(38)
    whole = adding(
        '"pins": {"led": 2}, "config": {"election_timeout_ms": 3000}, "map_bytes": 8192, "watchdog": true, // x\n'
        f'"wifi": {{"ssid": "Küche", "password": "{PASSWORD}"}}, "clients": {{"laptop": {{"key": "{KEY}"}}}},'
    )
    slips = [bytes([byte]) for byte in b"\"'{}[],:\\/#*\n -.e0u\xff"] + [b"", b"null", b"[]", b"{}", "”".encode()]
    for _ in range(count):
        content = whole
        for _ in range(rng.randint(1, 2)):
            at = rng.randrange(len(content))
            content = content[:at] + rng.choice(slips) + content[at + rng.choice((0, 0, 1, 1, 8)) :]
        yield content


@pytest.mark.contract("B8")
def test_boards_and_computers_reach_the_same_verdict(micropython, tmp_path):
    contents = [content for cases in (ACCEPTED, IGNORED, DROPPED, REFUSED) for content, _ in cases.values()]
    contents += damaged(300)
    files = [tmp_path / str(number) for number in range(len(contents))]
    for file, content in zip(files, contents, strict=True):
        file.write_bytes(content)

    command = [*micropython.argv, "-m", "tests.micro.settings_verdicts", str(tmp_path), str(len(files))]
    lines = subprocess.run(command, cwd=CHECKOUT, capture_output=True, check=True).stdout.splitlines()

    for file, content, line in zip(files, contents, lines, strict=True):
        (result, warnings), is_read_like_json = json.loads(line)
        assert (result, warnings) == verdict(str(file)), content
        assert all(is_one_safe_line(message, file) for message in [*warnings, result] if isinstance(message, str))
        # MicroPython's own parser splits a surrogate pair, and makes up a character for a malformed \u.
        assert is_read_like_json or b"\\u" in content, content
