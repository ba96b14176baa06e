"""Key files and allow-lists: their permissions, their format, and that secrets are never printed."""

import copy
import os
import pickle
import stat

import pytest
import zmq

from quorate.transport_zmq.errors import InvalidAllowList, KeyFileError, KeyFileExposed
from quorate.transport_zmq.security.allow_list import ADMIN, CLIENT, PEER, AllowList
from quorate.transport_zmq.security.keys import KeyPair, _is_exposed

OTHER = "Yne@$w-vo<fVvi]a<NY6T1ed:M$fCG*[IaLV{hID"


@pytest.fixture
def pair():
    return KeyPair.generate()


def secret_of(pair, folder):
    pair.save(folder / "peek")
    return (folder / "peek").read_text().strip()


def test_generated_public_key_contains_no_template_marker(monkeypatch):
    pairs = iter(zmq.curve_keypair, None)
    marked = [next(pair for pair in pairs if marker in pair[0]) for marker in (b"${", b"%{", b"{{")]
    plain = next(pair for pair in pairs if b"{" not in pair[0])
    monkeypatch.setattr(zmq, "curve_keypair", iter([*marked, plain]).__next__)

    assert KeyPair.generate().public == plain[0].decode()


def test_secret_key_round_trips_through_its_file(tmp_path, pair):
    pair.save(tmp_path / "n1.secret")

    assert KeyPair.load(tmp_path / "n1.secret").public == pair.public
    assert stat.S_IMODE((tmp_path / "n1.secret").stat().st_mode) == 0o600


@pytest.mark.parametrize("mode", [0o610, 0o604, 0o660, 0o601])
def test_secret_key_readable_by_other_users_is_rejected(tmp_path, pair, mode):
    path = tmp_path / "n1.secret"
    pair.save(path)
    path.chmod(mode)

    with pytest.raises(KeyFileExposed, match="chmod 600") as caught:
        KeyPair.load(path)

    assert caught.value.path == path


MINE = os.getegid()
NOBODYS = max(os.getgroups(), default=MINE) + MINE + 1


@pytest.mark.parametrize(
    ("mode", "owner", "group", "is_exposed"),
    [
        (0o600, 1000, NOBODYS, False),
        (0o400, 0, NOBODYS, False),
        (0o440, 0, MINE, False),  # a secret of Kubernetes, with fsGroup
        (0o640, 0, MINE, False),
        (0o440, 0, NOBODYS, True),
        (0o440, 1000, MINE, True),
        (0o640, 1000, MINE, True),
        (0o660, 0, MINE, True),
        (0o650, 0, MINE, True),
        (0o444, 0, MINE, True),
        (0o602, 0, MINE, True),
    ],
)
def test_group_readable_secret_must_be_owned_by_root_and_one_of_the_process_groups(mode, owner, group, is_exposed):
    status = os.stat_result((stat.S_IFREG | mode, 1, 1, 1, owner, group, 41, 0, 0, 0))

    assert _is_exposed(status) is is_exposed


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_root_owned_secret_readable_by_the_process_group_is_accepted(tmp_path, pair):
    path = tmp_path / "n1.secret"
    pair.save(path)
    path.chmod(0o440)

    assert KeyPair.load(path).public == pair.public
    os.chown(path, 1000, MINE)
    with pytest.raises(KeyFileExposed):
        KeyPair.load(path)
    os.chown(path, 0, NOBODYS)
    with pytest.raises(KeyFileExposed):
        KeyPair.load(path)


def test_existing_key_is_never_overwritten(tmp_path, pair):
    pair.save(tmp_path / "n1.secret")

    with pytest.raises(KeyFileError, match="File exists"):
        KeyPair.generate().save(tmp_path / "n1.secret")


def test_failed_key_write_leaves_no_file(tmp_path, pair, monkeypatch):
    real_open = os.open

    def on_full_disk(path, *how):
        os.close(real_open(path, *how))
        return real_open("/dev/full", os.O_WRONLY)

    with monkeypatch.context() as full, pytest.raises(KeyFileError, match="No space left"):
        full.setattr(os, "open", on_full_disk)
        pair.save(tmp_path / "n1.secret")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("content", ["", "short", "\x01" * 40, "~" * 40, "x" * 41, "\xe9" * 40])
def test_file_without_a_key_is_rejected(tmp_path, content):
    path = tmp_path / "n1.secret"
    path.write_text(content, encoding="utf-8")
    path.chmod(0o600)

    with pytest.raises(KeyFileError, match="no secret key"):
        KeyPair.load(path)


def test_missing_file_is_reported(tmp_path):
    with pytest.raises(KeyFileError, match=r"nowhere.*No such file"):
        KeyPair.load(tmp_path / "nowhere")


def test_key_pair_exposes_only_its_public_key(tmp_path, pair):
    secret = secret_of(pair, tmp_path)

    assert pair.public in repr(pair)
    assert secret not in repr(pair) + str(pair) + f"{pair}"
    assert zmq.curve_public(secret.encode()).decode() == pair.public
    for leak in (pickle.dumps, copy.copy, copy.deepcopy):
        with pytest.raises(TypeError, match="must not be pickled"):
            leak(pair)


def allow(folder, text):
    path = folder / "allowed"
    path.write_text(text, encoding="utf-8")
    return AllowList(path)


def test_name_may_have_several_keys_and_a_key_may_have_several_roles(tmp_path, pair):
    allowed = allow(tmp_path, f"# a comment\n\nn1 peer {OTHER}\n  n1   peer,admin   {pair.public}  \n")

    assert allowed.grant(OTHER) == ("n1", {PEER})
    assert allowed.grant(pair.public) == ("n1", {PEER, ADMIN})
    assert allowed.keys_of("n1", PEER) == [OTHER, pair.public]
    assert allowed.keys_of("n1", ADMIN) == [pair.public]
    assert allowed.keys_of("n1", CLIENT) == allowed.keys_of("n2", PEER) == []
    assert allowed.grant(KeyPair.generate().public) is None


@pytest.mark.parametrize(
    ("line", "complaint"),
    [
        ("n1 peer", "three fields"),
        (f"n1 king {OTHER}", "must be one or more of peer, client, admin"),
        (f"n1 , {OTHER}", "must be one or more of"),
        (f"n1 peer {OTHER[1:]}", "40 Z85 characters"),
        (f"n1 peer {OTHER}\nn2 peer {OTHER}", "line 2: duplicate key"),
    ],
)
def test_unparsable_line_is_reported(tmp_path, line, complaint):
    with pytest.raises(InvalidAllowList, match=complaint):
        allow(tmp_path, line)


def test_failed_reload_keeps_the_old_allow_list(tmp_path):
    allowed = allow(tmp_path, f"n1 peer {OTHER}\n")

    allowed.path.write_text("nonsense", encoding="utf-8")
    with pytest.raises(InvalidAllowList):
        allowed.reload()
    allowed.path.unlink()
    with pytest.raises(KeyFileError, match="No such file"):
        allowed.reload()

    assert allowed.grant(OTHER) is not None
