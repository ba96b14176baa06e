"""Secrets and tokens: their derivation, formats and error messages. No test here opens a socket."""

import base64
import copy
import os
import pickle
import random
import re
import string
import tomllib

import pytest
from click.testing import CliRunner

from quorate import InvalidConfig, InvalidSecret, InvalidToken, KeyFileError
from quorate.cli.main import cli
from quorate.client.settings import settings_from
from quorate.runtime.errors import SettingsError
from quorate.runtime.keys import WatchedFile
from quorate.runtime.settings import gather, settle
from quorate.transport_zmq.security import tokens
from quorate.transport_zmq.security.keys import TOKEN_PREFIX, KeyPair
from quorate.transport_zmq.security.secret import Secrets, armor, generate, hkdf
from quorate.transport_zmq.security.tokens import Token, TokenVerifier

pytestmark = pytest.mark.contract("A7")

GOLDEN_SECRET = "quorate_secret_aaaqeayeaudaocajbifqydiob4ibceqtcqkrmfyydenbwha5dyp57b5kjq"
GOLDEN_MEMBER_KEY = "/#U&5MPG4nVWqW+x)q=gx&ZE>vXqX:pQwEQ(XVb$"
GOLDEN_TOKEN = (
    "quorate_token_aeaqg53fmjo7ikom45exxfe47ntbqa36hybvktgnhmjrrrpvcq37qq77"
    "u3jy7wojfxpjoo3nfszxx7tinf4dz4ljk2kkayu74oxu7m6sbhvyudjftzbr5ty"
)
OLD, NEW = generate(), generate()


@pytest.fixture(autouse=True)
def no_variables(monkeypatch):
    for name in [name for name in os.environ if name.startswith("QUORATE_")]:
        monkeypatch.delenv(name)


def write_private(path, content):
    path.touch(0o600)
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    return path


def key_of(token):
    return next(iter(token.keys.values())).public


def daemon_settings(environment=(), **flags):
    flags = {name.replace("_", "-"): str(value) for name, value in flags.items()}
    return settle(gather({"name": "n1", "data-dir": "data", **flags}, dict(environment)))


@pytest.mark.parametrize(
    ("material", "salt", "info", "output"),
    [
        (
            b"\x0b" * 22,
            bytes(range(13)),
            bytes(range(0xF0, 0xFA)),
            "3cb25f25faacd57a90434f64d0362f2a2d2d0a90cf1a5a4c5db02d56ecc4c5bf34007208d5b887185865",
        ),
        (
            bytes(range(0x50)),
            bytes(range(0x60, 0xB0)),
            bytes(range(0xB0, 0x100)),
            "b11e398dc80327a1c8e7f78c596a49344f012eda2d4efad8a050cc4c19afa97c59045a99cac7827271cb41c65e590e09"
            "da3275600c2f09b8367793a9aca3db71cc30c58179ec3e87c14c01d5c1f3434f1d87",
        ),
        (
            b"\x0b" * 22,
            b"",
            b"",
            "8da4e775a563c18f715f802a063c5a31b8a11f5c5ee1879ec3454e5f3c738d2d9d201395faa4b61a96c8",
        ),
    ],
    ids=["A.1", "A.2", "A.3"],
)
def test_hkdf_matches_rfc_5869(material, salt, info, output):
    assert hkdf(material, salt, info, len(output) // 2).hex() == output


def test_derivation_and_formats_match_the_golden_values():
    """If this fails, members and tokens of other releases no longer work with this one; see docs/upgrading.md."""
    secrets = Secrets(GOLDEN_SECRET)

    assert list(secrets.member_keys) == [GOLDEN_MEMBER_KEY]
    assert Token.create(secrets, "web", "admin").encode() == GOLDEN_TOKEN
    assert Token.parse(GOLDEN_TOKEN).credential == b"QTOK\x01\x01web" + bytes(61)
    assert list(Token.parse(GOLDEN_TOKEN).keys) == [GOLDEN_MEMBER_KEY]


def test_token_needs_no_quoting_and_contains_neither_the_secret_nor_the_members_key():
    secrets = Secrets(OLD)
    text = Token.create(secrets, "a.b-c_d@e", "client").encode()
    digits = text.removeprefix(TOKEN_PREFIX).upper()
    content = base64.b32decode(digits + "=" * (-len(digits) % 8))

    assert re.fullmatch("[a-z][a-z0-9_]+", text) and re.fullmatch("[a-z][a-z0-9_]+", OLD)
    assert tomllib.loads(f"token = '{text}'")["token"] == text
    assert OLD[-40:].encode() not in content and next(iter(secrets)).derive(b"member") not in content
    assert next(iter(secrets)).derive(b"token client a.b-c_d@e") in content


def test_every_truncation_and_typo_of_a_token_or_generated_secret_is_reported():
    for text, parse, error in ((GOLDEN_TOKEN, Token.parse, InvalidToken), (OLD, Secrets, InvalidSecret)):
        for position in range(len("quorate_secret_"), len(text)):
            typo = text[:position] + ("b" if text[position] == "a" else "a") + text[position + 1 :]
            for damaged in (text[:position], typo, f'"{text}"'):
                with pytest.raises(error, match="truncated or mistyped") as caught:
                    parse(damaged)
                assert text[16:24] not in str(caught.value)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (" \n", "the token is empty"),
        (OLD, "this is the members' secret"),
        ("hunter2", "this is not a token"),
        (armor(TOKEN_PREFIX, b"\x02" + bytes(80)), "upgrade this client"),
    ],
    ids=["empty", "secret", "other", "later format"],
)
def test_invalid_token_is_rejected_with_the_cause(text, problem):
    with pytest.raises(InvalidToken, match=problem):
        Token.parse(text)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("", "is empty"),
        ("# only a comment\n", "is empty"),
        ("x9Kq2mVt7LpZ4wRb8NcY3hJd6FsG1aE", "must have 32 to 256"),
        ("correct horse battery staple and more", "without spaces"),
        ("correct-horse-battery-staple-again-2024!", "looks like a password"),
        ("x" * 40, "looks like a password"),
        ("Tr0ub4dor&3" * 3, "looks like a password"),
        ("MyVeryLongPassw0rdForTheCluster9981", "looks like a password"),
        ("0123456789abcdefghijklmnopqrstuvwxyz", "looks like a password"),
        (GOLDEN_TOKEN, "is a token"),
        (f"{GOLDEN_SECRET},short", "secret 2 of 2 must have"),
    ],
    ids=lambda value: value[:20],
)
def test_weak_secret_is_rejected_without_being_quoted(text, problem):
    with pytest.raises(InvalidSecret, match=problem) as caught:
        Secrets(text)
    assert not text or text[-12:] not in str(caught.value)


def test_random_secrets_from_other_tools_are_accepted():
    rng = random.Random(1)
    for _ in range(50):
        data = rng.randbytes(32)
        Secrets([data[:16].hex(), data.hex(), base64.b64encode(data).decode(), base64.urlsafe_b64encode(data).decode()])
    with pytest.raises(InvalidSecret, match="keep at most 4"):
        Secrets([generate() for _ in range(5)])


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("ending", ["\n", "\r\n", " \r\n\r\n"])
def test_files_may_be_saved_by_any_editor(tmp_path, encoding, ending):
    secrets = write_private(tmp_path / "secret", ending.join(["# new, old", NEW, OLD, ""]).encode(encoding))
    token = write_private(tmp_path / "token", (GOLDEN_TOKEN + ending).encode(encoding))

    assert Secrets.load(secrets).fingerprints == Secrets(f"{NEW},{OLD}").fingerprints
    assert Token.load(token).encode() == GOLDEN_TOKEN


def test_secret_file_that_others_can_read_is_rejected(tmp_path):
    file = write_private(tmp_path / "secret", OLD)
    file.chmod(0o644)

    with pytest.raises(KeyFileError, match="chmod 600"):
        Secrets.load(file)


@pytest.mark.parametrize("content", ["", f"{NEW}\n{OLD[:50]}", NEW], ids=["empty", "half written", "unrelated"])
def test_failed_reload_keeps_the_secrets(tmp_path, content):
    secrets = Secrets.load(write_private(tmp_path / "secret", OLD))
    write_private(secrets.path, content)

    with pytest.raises(InvalidSecret):
        secrets.reload()
    assert secrets.fingerprints == Secrets(OLD).fingerprints


def test_credential_is_accepted_only_for_its_own_key_name_role_and_secret():
    secrets = Secrets(OLD)
    web = Token.create(secrets, "web", "client")
    verifier = TokenVerifier(secrets)
    foreign = Token.create(Secrets(NEW), "web", "client")
    others = [
        Token.create(secrets, "web", "admin"),
        Token.create(secrets, "ann", "client"),
        Token.of_secret_holder(secrets),
    ]

    verifier.verify(key_of(foreign), foreign.credential)
    for credential in (
        *(other.credential for other in others),
        b"QTOK\x01\x02" + b"\xff" * 64,
        b"QTOK\x01" + bytes(65),
    ):
        verifier.verify(key_of(web), credential)
    assert verifier.grant(key_of(web)) is None and verifier.grant(key_of(foreign)) is None

    verifier.verify(key_of(web), web.credential)
    assert verifier.grant(key_of(web)) == ("web", {"client"})


def test_verifier_remembers_a_limited_number_of_keys(monkeypatch):
    monkeypatch.setattr(tokens, "MAX_REMEMBERED", 2)
    secrets = Secrets(OLD)
    verifier = TokenVerifier(secrets)
    made = [Token.create(secrets, name, "client") for name in "abc"]

    for token in made:
        verifier.verify(key_of(token), token.credential)

    assert [verifier.grant(key_of(token)) is not None for token in made] == [False, True, True]
    assert verifier.may_try(key_of(made[0]))


def test_secret_appears_in_no_repr_pickle_or_printed_setting(monkeypatch):
    monkeypatch.setenv("QUORATE_SECRET", OLD)
    given = gather({"name": "n1", "data-dir": "data"}, os.environ)
    settings = settle(given)
    client = settings_from(None, None, None, (), None)
    shown = [CliRunner().invoke(cli, ["config", "show", *flags]).output for flags in ([], ["--json"])]

    assert all("QUORATE_SECRET" in each for each in shown)
    for text in (repr(given), repr(settings), repr(client), repr(pickle.dumps(client)), *shown):
        assert OLD[-12:] not in re.sub(r"[\s│]", "", text) and OLD[15:27] not in text
    for duplicate in (pickle.dumps, copy.deepcopy):
        with pytest.raises(TypeError, match="must not be pickled"):
            duplicate(settings)


@pytest.mark.parametrize(
    "value", [OLD, "9f86d081884c7d659a2feaa0c55ad015", GOLDEN_TOKEN], ids=["secret", "hex", "token"]
)
@pytest.mark.parametrize(
    "command",
    ["config show --secret-file", "token create web --secret-file", "get k --token-file", "get k --secret-file"],
)
def test_value_in_place_of_its_path_is_not_repeated(command, value):
    result = CliRunner().invoke(cli, [*command.split(), value])

    assert result.exit_code == 2
    assert "itself" in result.output and value[-12:] not in result.output


@pytest.mark.parametrize("value", [OLD, GOLDEN_TOKEN], ids=["secret", "token"])
def test_value_in_place_of_a_key_is_not_repeated(value):
    for keys, server_keys in ((value, GOLDEN_MEMBER_KEY), (None, value), (KeyPair.generate(), [value])):
        with pytest.raises((KeyFileError, InvalidConfig), match="not a secret or token itself") as caught:
            settings_from("127.0.0.1:1", None, keys, server_keys, None)
        assert value[-12:] not in f"{caught.value} {vars(caught.value)}"
    result = CliRunner().invoke(cli, ["config", "show", "--key-file", value])
    assert "itself" in result.output and value[-12:] not in re.sub(r"[\s│]", "", result.output)


@pytest.mark.parametrize("variable", ["QUORATE_SECRET", "QUORATE_SECRET_FILE", "QUORATE_TOKEN"])
def test_empty_variable_does_not_turn_encryption_off(monkeypatch, variable):
    monkeypatch.setenv(variable, "")

    with pytest.raises((InvalidSecret, InvalidToken), match=f"{variable}: .* is empty"):
        settings_from(None, None, None, (), None)
    if variable != "QUORATE_TOKEN":
        with pytest.raises(SettingsError, match=variable):
            daemon_settings({variable: ""})


def test_secret_and_secret_file_follow_the_usual_precedence(tmp_path):
    config = write_private(tmp_path / "node.toml", "secret-file = 'in-file'")

    by_flag = daemon_settings({"QUORATE_SECRET": OLD}, secret_file="file")
    by_variable = daemon_settings({"QUORATE_SECRET": OLD}, config=config)

    assert by_flag.secret is None and by_flag.secret_file.name == "file"
    assert by_variable.secret is not None and by_variable.secret_file is None
    with pytest.raises(SettingsError, match="keep one"):
        daemon_settings({"QUORATE_SECRET": OLD, "QUORATE_SECRET_FILE": "file"})
    with pytest.raises(SettingsError, match="did you mean 'secret-file'"):
        daemon_settings(config=write_private(config, f"secret = '{OLD}'"))


def test_client_rejects_a_token_beside_keys_or_of_the_wrong_type():
    for keys, token in (("ann.key", GOLDEN_TOKEN), (None, GOLDEN_TOKEN.encode())):
        with pytest.raises(InvalidConfig, match="token") as caught:
            settings_from("127.0.0.1:1", None, keys, (), None, token)
        assert GOLDEN_TOKEN not in str(caught.value)


def test_commands_print_one_line_and_need_no_cluster():
    secret = CliRunner().invoke(cli, ["secret", "generate"]).output
    environment = {"QUORATE_SECRET": secret}
    created = CliRunner().invoke(cli, ["token", "create", "web", "--role", "admin"], env=environment)

    assert secret.count("\n") == 1 and secret != CliRunner().invoke(cli, ["secret", "generate"]).output
    assert created.output == Token.create(Secrets(secret), "web", "admin").encode() + "\n"
    assert "this token is for this account's members" in CliRunner().invoke(cli, ["token", "create", "web"]).output
    for name in ("(secret)", "a b", "x" * 65, "é", ""):
        assert CliRunner().invoke(cli, ["token", "create", name], env=environment).exit_code == 2


def test_file_is_reloaded_only_once_it_has_stopped_changing(tmp_path):
    file = write_private(tmp_path / "list", "old")
    watched = WatchedFile(file)
    assert not watched.poll()

    for length in range(4, 8):
        file.write_text("x" * length, encoding="utf-8")
        assert not watched.poll()
    assert watched.poll()
    watched.mark_read()
    assert not watched.poll()


def test_symlink_swap_of_a_kubernetes_volume_is_detected(tmp_path):
    for version in ("v1", "v2"):
        (tmp_path / version).mkdir()
        os.utime(write_private(tmp_path / version / "secret", version), ns=(0, 0))
    (tmp_path / "..data").symlink_to("v1")
    (tmp_path / "secret").symlink_to("..data/secret")
    watched = WatchedFile(tmp_path / "secret")

    (tmp_path / "..data_tmp").symlink_to("v2")
    (tmp_path / "..data_tmp").replace(tmp_path / "..data")

    assert [watched.poll(), watched.poll()] == [False, True]


@pytest.mark.parametrize(
    ("text", "mistake"),
    [
        ("/run/secrets/quorate_cluster_secret", "path"),
        ("/run/secrets/quorateclustersecretkey", "path"),
        ("/Users/JohnDoe/MyApp/QuorateSecret.txt", "path"),
        ("../MyApp/ProdEU1/QuorateClusterSecret.v2", "path"),
        ("/tmp/tmp.X8aK2mQ9zB/quorate/secret", "path"),
        (r"C:\ProgramData\Quorate\cluster.secret", "path"),
        ("${QUORATE_CLUSTER_SHARED_SECRET}", "variable"),
        ("$QUORATE_CLUSTER_SHARED_SECRET_V2", "variable"),
        ("%QUORATE_CLUSTER_SHARED_SECRET_V2%", "variable"),
        ("{{.Values.quorate.clusterSharedSecret}}", "variable"),
        ("<replace-with-your-generated-secret>", "placeholder"),
        ("vault:secret/data/quorate/prod#cluster_secret", "reference"),
        ("arn:aws:secretsmanager:eu-west-1:4711:secret:quorate", "reference"),
        ('"x9Kq2mVt7LpZ4wRb8NcY3hJd6FsG1aE5"', "quotes"),
    ],
)
def test_mistake_is_recognized_and_keys_still_derive_from_its_exact_text(text, mistake):
    (secret,) = Secrets(text)

    assert mistake in secret.mistake
    assert secret.derive(b"member") == hkdf(text.encode(), b"quorate 1", b"member", 32)


def test_random_secret_is_no_mistake_even_if_it_begins_with_a_slash():
    rng = random.Random(1)
    for size in [23, 31, 47] * 30:
        data = b"\xfc" + rng.randbytes(size)
        texts = [OLD, data.hex(), base64.b64encode(data).decode(), base64.urlsafe_b64encode(data).decode()]
        assert not any(secret.mistake for secret in Secrets(texts))


def test_random_secret_in_the_crypt_alphabet_is_no_path():
    rng = random.Random(1)
    for length in [32, 43, 64] * 100:
        (secret,) = Secrets("".join(rng.choices("./" + string.ascii_letters + string.digits, k=length)))
        assert not secret.mistake


def test_readable_file_is_accepted_only_where_the_service_manager_provides_it(tmp_path, monkeypatch):
    file = write_private(tmp_path / "secret", OLD)
    file.chmod(0o444)
    with pytest.raises(KeyFileError, match="under /run/secrets"):
        Secrets.load(file)

    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path))
    assert Secrets.load(file).fingerprints == Secrets(OLD).fingerprints
    file.chmod(0o446)
    with pytest.raises(KeyFileError):
        Secrets.load(file)
