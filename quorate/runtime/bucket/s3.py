"""A bucket in an S3-compatible store. Importing this module raises `MissingLibrary` if botocore is not installed."""

from __future__ import annotations

import os
import re
import ssl
from collections import deque
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from typing import Any

from gevent._hub_local import get_hub_if_exists

from quorate.actors.runtime.loop import Loop, TimedOut
from quorate.runtime.errors import MissingLibrary

from .port import BucketError, BucketUnreachable, Conflict, Stored

try:
    from botocore import exceptions
    from botocore.config import Config
    from botocore.loaders import create_loader
    from botocore.parsers import ResponseParserError
    from botocore.session import Session
    from urllib3.exceptions import HTTPError
except ImportError as error:
    raise MissingLibrary("bucket", "bucket", "botocore") from error

CONNECT_TIMEOUT_S = 2
READ_TIMEOUT_S = 5  # without a byte from the store
REQUEST_TIMEOUT_S = 600  # in all, which is enough for gigabytes
MAX_IDLE_CLIENTS = 2  # a member rarely has more requests in flight

_LOADER = create_loader()  # shared, because parsing the description of S3 delays the loop by tens of milliseconds

_PERMISSIONS = "allow s3:GetObject, s3:PutObject and s3:DeleteObject under the prefix, and s3:ListBucket"
_CREDENTIALS = "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the profile or the role"
_REGION = "it is in another region; set AWS_REGION to that"
_NOT_S3 = "the answer is not that of an S3 store; if that lasts, check AWS_ENDPOINT_URL"
_TRANSIENT = {"RequestTimeout", "SlowDown", "Throttling", "ThrottlingException", "IncompleteBody", "OperationAborted"}
_REFUSALS = {
    "NoSuchBucket": "it does not exist; create it, or correct its name",
    "AccessDenied": f"access is denied; {_PERMISSIONS}",
    "InvalidAccessKeyId": f"the store does not know the access key; {_CREDENTIALS}",
    "SignatureDoesNotMatch": f"the store rejects the signature; {_CREDENTIALS}",
    "ExpiredToken": "the credentials have expired; renew them",
    "RequestTimeTooSkewed": "this host's clock differs too much from the store's; set it",
    "AuthorizationHeaderMalformed": "the store rejects the region or the key; check AWS_REGION and AWS_ACCESS_KEY_ID",
    "PermanentRedirect": _REGION,
    "IllegalLocationConstraintException": _REGION,
}


class S3Bucket:
    """The `Bucket` at `s3://BUCKET/PREFIX`. Credentials, region and endpoint are found as by AWS's own tools.

    Each request has a thread, a client and a connection to itself. So there is no lock or socket that a fork could
    inherit, that a cancelled request could hold, or that gevent's monkey-patching could tie to another thread.
    """

    def __init__(self, url: str, loop: Loop) -> None:
        self.url = url
        self.endpoint = _endpoint()
        self._name, _, prefix = url.removeprefix("s3://").partition("/")
        self._prefix = prefix and f"{prefix}/"
        self._loop = loop
        self._idle_clients: deque[Any] = deque(maxlen=MAX_IDLE_CLIENTS)

    async def get(self, name: str) -> Stored | None:
        return await self._request(partial(self._get, name))

    async def put(self, name: str, data: bytes, version: str | None = None) -> str:
        return await self._request(partial(self._put, name, data, version))

    async def sizes(self, folder: str) -> dict[str, int]:
        return await self._request(partial(self._sizes, folder))

    async def delete(self, name: str) -> None:
        await self._request(partial(self._delete, name))

    async def _request[T](self, request: Callable[[Any], T]) -> T:
        outcome = self._loop.future()

        async def perform() -> None:
            try:
                outcome.answer(None, await self._loop.in_thread(self._with_client, request))
            except BucketError as error:
                outcome.answer(error, None)
            except Exception as error:
                outcome.answer(BucketUnreachable(f"a request cannot begin ({type(error).__name__})"), None)

        stop = self._loop.spawn(perform)
        try:
            result: T = await self._loop.outcome(outcome, REQUEST_TIMEOUT_S)
        except TimedOut:
            raise BucketUnreachable(f"a request has not ended within {REQUEST_TIMEOUT_S} s") from None
        finally:
            stop()
        return result

    # What follows runs in the request's thread.

    def _with_client[T](self, request: Callable[[Any], T]) -> T:
        client = None
        try:
            client = self._take_client()
            with closing(client):  # closes only its connections
                return request(client)
        except Exception as error:
            problem = _translated(error)
            if not isinstance(problem, BucketUnreachable):
                client = None  # the next one looks for credentials again
        finally:
            if client is not None:
                self._idle_clients.append(client)
            if (hub := get_hub_if_exists()) is not None:  # a monkey-patched socket has created it
                hub.destroy(destroy_loop=True)
        raise problem  # without the library's error as its context, since that may quote a secret

    def _take_client(self) -> Any:
        try:
            return self._idle_clients.pop()
        except IndexError:
            return _new_client()

    def _get(self, name: str, client: Any) -> Stored | None:
        try:
            answer = client.get_object(Bucket=self._name, Key=self._prefix + name)
        except client.exceptions.NoSuchKey:
            return None
        with closing(answer["Body"]) as body:
            return Stored(body.read(), _field(answer, "ETag"))

    def _put(self, name: str, data: bytes, version: str | None, client: Any) -> str:
        condition = {"IfNoneMatch": "*"} if version is None else {"IfMatch": version}
        try:
            answer = client.put_object(Bucket=self._name, Key=self._prefix + name, Body=data, **condition)
        except exceptions.ClientError as error:
            status, code = _status_and_code(error)
            if status in (409, 412) or (code == "NoSuchKey" and version is not None):
                raise Conflict(f"another write has changed its object {name}") from None
            raise
        return _field(answer, "ETag")

    def _sizes(self, folder: str, client: Any) -> dict[str, int]:
        sizes: dict[str, int] = {}
        position: dict[str, str] = {}
        while True:
            page = client.list_objects_v2(Bucket=self._name, Prefix=self._prefix + folder, **position)
            sizes |= {each["Key"].removeprefix(self._prefix): each["Size"] for each in page.get("Contents", ())}
            if "IsTruncated" not in page:  # botocore takes any XML for an empty list
                raise BucketUnreachable(_NOT_S3)
            if not page["IsTruncated"]:
                return sizes
            position = {"ContinuationToken": _field(page, "NextContinuationToken")}

    def _delete(self, name: str, client: Any) -> None:
        with suppress(client.exceptions.NoSuchKey):
            client.delete_object(Bucket=self._name, Key=self._prefix + name)


def _new_client() -> Any:
    """Return a client. Looking for its credentials may block."""
    session = Session()
    session.register_component("data_loader", _LOADER)
    if region := os.environ.get("AWS_REGION"):  # AWS's command line reads it, but botocore does not
        session.set_config_variable("region", region)
    config = Config(
        connect_timeout=CONNECT_TIMEOUT_S,
        read_timeout=READ_TIMEOUT_S,
        retries={"mode": "standard", "total_max_attempts": 1},  # a redirect to the bucket's region does not count
        request_checksum_calculation="when_required",  # many stores lack the newer checksums
        response_checksum_validation="when_required",
    )
    return session.create_client("s3", config=config)


def _endpoint() -> str:
    """Return the address that the environment gives for the store, without a user, a password or a query."""
    url = os.environ.get("AWS_ENDPOINT_URL_S3") or os.environ.get("AWS_ENDPOINT_URL", "")
    return re.sub(r"^(\w+://)?.*@", r"\1", url, flags=re.DOTALL).partition("?")[0].rstrip("/")


def _field(answer: dict[str, Any], name: str) -> str:
    if not answer.get(name):
        raise BucketUnreachable(_NOT_S3)
    return str(answer[name])


def _status_and_code(error: Any) -> tuple[int, str]:
    """Return the HTTP status of a `ClientError`, and S3's name for the error; "" if the answer has none."""
    code = error.response.get("Error", {}).get("Code") or ""
    status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)
    return status, code if re.fullmatch(r"[A-Za-z][A-Za-z0-9.]{0,63}", code) else ""


def _translated(error: Exception) -> BucketError:
    """Describe an error in our own words. Those of the library and the store may quote URLs, keys and tokens."""
    match error:
        case BucketError():
            return type(error)(*error.args)
        case exceptions.ClientError():
            return _refusal(error)
        case exceptions.NoCredentialsError() | exceptions.PartialCredentialsError():
            return BucketError(f"there are no credentials; {_CREDENTIALS}")
        case exceptions.ProfileNotFound():
            return BucketError("the AWS profile does not exist; check AWS_PROFILE")
        case exceptions.CredentialRetrievalError():
            return BucketError("the source of the credentials has failed; check the profile or the role")
        case exceptions.SSLError() if _is_untrusted(error):
            return BucketError("the store's certificate is not trusted; check AWS_ENDPOINT_URL and AWS_CA_BUNDLE")
        case exceptions.ConnectTimeoutError() | exceptions.ReadTimeoutError():
            return BucketUnreachable("the store does not answer in time")
        case exceptions.ConnectionError():
            return BucketUnreachable("there is no connection to the store; if that lasts, check AWS_ENDPOINT_URL")
        case exceptions.HTTPClientError() | exceptions.IncompleteReadError() | HTTPError() | OSError():
            return BucketUnreachable("the connection to the store has broken")
        case ResponseParserError():
            return BucketUnreachable(_NOT_S3)
        case _:
            remedy = "check its name, AWS_ENDPOINT_URL, the other AWS_ variables and the profile"
            return BucketError(f"botocore cannot make the request ({type(error).__name__}); {remedy}")


def _refusal(error: Any) -> BucketError:
    status, code = _status_and_code(error)
    answer = f"{status} {code}".strip()
    if status == 501:
        return BucketError(f"the store lacks a feature ({answer}); use one that has conditional writes")
    if status >= 500 or status in (408, 429) or code in _TRANSIENT:
        return BucketUnreachable(f"the store is unavailable ({answer})")
    if error.operation_name not in ("GetObject", "PutObject", "ListObjectsV2", "DeleteObject"):
        return BucketError(f"{error.operation_name} gives no credentials ({answer}); check the profile or the role")
    if code in _REFUSALS:
        return BucketError(_REFUSALS[code])
    if status in (401, 403):
        return BucketError(f"access is denied ({answer}); {_CREDENTIALS}, and {_PERMISSIONS}")
    if not code or status == 404:  # as from a proxy whose store is restarting
        return BucketUnreachable(f"{_NOT_S3} ({answer})")
    return BucketError(f"the store refuses the request ({answer}); check the bucket's name, AWS_REGION and its policy")


def _is_untrusted(error: Any) -> bool:
    """Whether an `SSLError` is about the certificate or the file of authorities, and not about the connection."""
    return any(
        isinstance(cause, (ssl.SSLCertVerificationError, FileNotFoundError)) for cause in error.kwargs["error"].args
    )
