"""The JSON types that several routes share."""

from __future__ import annotations

import base64
from typing import Annotated, Self

from pydantic import BaseModel, ConfigDict, Discriminator, Field, Tag

from quorate.client import kv_types
from raft.machines.kv_transactions import MAX_NUMBER, MAX_TTL_MS, MIN_TTL_MS

from .problems import invalid

# FastAPI writes bounds as floats, which can represent 2**63 but not 2**63 - 1.
Int64 = Annotated[int, Field(lt=MAX_NUMBER + 1, json_schema_extra={"format": "int64"})]
Revision = Annotated[Int64, Field(ge=0)]
LeaseId = Annotated[Int64, Field(ge=1)]
Ttl = Annotated[float, Field(ge=MIN_TTL_MS / 1000, le=MAX_TTL_MS / 1000, allow_inf_nan=False)]


class Strict(BaseModel):
    """The base of request bodies: a misspelled field or a value of the wrong type is an error."""

    model_config = ConfigDict(extra="forbid", strict=True)


class Binary(Strict):
    """Bytes in base64. Responses use this form only for keys and values that are not valid UTF-8."""

    base64: str = Field(pattern="^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$")


def _form(data: object) -> str:
    return "binary" if isinstance(data, dict | Binary) else "text"


Data = Annotated[Annotated[str, Tag("text")] | Annotated[Binary, Tag("binary")], Discriminator(_form)]
Key = Annotated[
    Annotated[str, Field(min_length=1), Tag("text")] | Annotated[Binary, Tag("binary")], Discriminator(_form)
]


def to_data(raw: bytes) -> str | Binary:
    """Return the JSON form of a key or value."""
    try:
        return raw.decode()
    except UnicodeDecodeError:
        return Binary.model_construct(base64=base64.b64encode(raw).decode())


def to_bytes(data: str | Binary) -> bytes:
    """Return the key or value that a JSON form stands for."""
    if isinstance(data, Binary):
        return base64.b64decode(data.base64)
    try:
        return data.encode()
    except UnicodeEncodeError:
        raise invalid('a string contains an unpaired surrogate; send binary data as {"base64": "..."}') from None


class Item(BaseModel):
    """A key with its value."""

    key: Data
    value: Data | None = Field(description="Null only in a listing with `keys_only`.")
    revision: Revision = Field(description="The revision of the key's last change.")
    lease: LeaseId | None

    @classmethod
    def of(cls, item: kv_types.Item, keys_only: bool = False) -> Self:
        value = None if keys_only else to_data(item.value)
        return cls(key=to_data(item.key), value=value, revision=item.revision, lease=item.lease or None)
