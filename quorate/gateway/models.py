"""The JSON types that several routes share. Keys and values have the form of `quorate.client.store.as_json`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Any, NotRequired, TypedDict

from pydantic import BaseModel, ConfigDict, Field

from quorate.client.store.as_json import key_in, value_in
from quorate.raft.machines.kv_commands import MAX_KEY_BYTES
from quorate.raft.machines.kv_transactions import MAX_NUMBER, MAX_TTL_MS, MIN_TTL_MS

from .problems import invalid

# The bound is exclusive, because FastAPI writes bounds as floats, which can represent 2**63 but not 2**63 - 1.
Int64 = Annotated[int, Field(lt=MAX_NUMBER + 1, json_schema_extra={"format": "int64"})]
Revision = Annotated[Int64, Field(ge=0)]
LeaseId = Annotated[Int64, Field(ge=1)]
Ttl = Annotated[float, Field(ge=MIN_TTL_MS / 1000, le=MAX_TTL_MS / 1000, allow_inf_nan=False)]

_BASE64 = "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$"


class Strict(BaseModel):
    """The base of request bodies: a misspelled field or a value of the wrong type is an error."""

    model_config = ConfigDict(extra="forbid", strict=True)


def _either(text: str, binary: str) -> dict[str, Any]:
    """Return the schema for exactly one of two fields. With `oneOf`, client generators would emit useless unions."""
    return {"if": {"required": [text]}, "then": {"not": {"required": [binary]}}, "else": {"required": [binary]}}


class WithKey(Strict):
    """The base of the parts of a request that name a key."""

    model_config = ConfigDict(json_schema_extra=_either("key", "key_base64"))

    key: str = Field(default_factory=str, min_length=1, max_length=MAX_KEY_BYTES)
    key_base64: str = Field(
        default_factory=str, min_length=4, pattern=_BASE64, description="The key in base64, in place of `key`."
    )

    @property
    def key_bytes(self) -> bytes:
        return self._decode(key_in)

    def _decode(self, decode: Callable[[dict[str, Any]], bytes]) -> bytes:
        try:
            return decode({name: getattr(self, name) for name in self.model_fields_set})
        except ValueError as error:
            raise invalid(str(error)) from None


class WithValue(WithKey):
    """The base of the parts of a request that have a key and a value."""

    model_config = ConfigDict(json_schema_extra={"allOf": [_either("key", "key_base64"), _either("value", "base64")]})

    value: str = Field(default_factory=str)
    base64: str = Field(default_factory=str, pattern=_BASE64, description="The value in base64, in place of `value`.")

    @property
    def value_bytes(self) -> bytes:
        return self._decode(value_in)


class Key(TypedDict):
    """A key: in `key` if it is valid UTF-8, otherwise in `key_base64`."""

    key: NotRequired[str]
    key_base64: NotRequired[str]


class Item(Key):
    """A key with its value and the revision of its last change.

    A key that is not valid UTF-8 is in `key_base64`, and such a value is in `base64`.
    """

    value: NotRequired[str]
    base64: NotRequired[str]
    revision: Revision
    lease: LeaseId | None
