"""Kinds for immutable scalar values."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import CONFORM, EJECT, STRICT, Flag
from ipaddress import (
    IPv4Address,
    IPv4Interface,
    IPv4Network,
    IPv6Address,
    IPv6Interface,
    IPv6Network,
    ip_address,
    ip_interface,
    ip_network,
)
from operator import attrgetter
from pathlib import Path, PurePath, PurePosixPath
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from .encoding import Encoding, Misfit, Unacceptable, UnknownValue
from .kinds import Kind, each
from .tables import are_all

MAX_DECIMAL_DIGITS = 4000  # also limits the exponent: int(Decimal("1e999999999")) takes minutes

PLAIN_TYPES: dict[type, tuple[type, ...]] = {
    type(None): (type(None),),
    bool: (bool,),
    int: (int, bool),
    float: (float, int, bool),
    str: (str,),
    bytes: (bytes,),
}

# Unlike `str(value)`, these run no code of a subclass.
_BASES: dict[type, Callable[[Any], Any]] = {
    str: str.__str__,
    int: int.__int__,
    float: float.__float__,
    bytes: bytes.__bytes__,
}
_MALFORMED = (ArithmeticError, AssertionError, AttributeError, LookupError, TypeError, ValueError)
# Matches only what `isoformat` writes, given that `fromisoformat` accepts it, and is much faster than `isoformat`.
_USUAL_DATETIME = re.compile(
    r"\d{4}-\d\d-\d\dT(?!24)\d\d:\d\d:\d\d(?:\.(?!0{6})\d{6})?(?:(?!-00:00)[+-]\d\d:[0-5]\d)?", re.ASCII
)
_MICROSECOND = timedelta(microseconds=1)
# Excludes time zone keys whose meaning depends on the host.
_ZONE_KEY = re.compile(r"(?!localtime$|posix|right/)[\w+-]{1,32}(/[\w+-]{1,32}){0,3}", re.ASCII)

MAX_ADDRESS_LENGTH = 8192  # in a request; twice Linux's limit for a path, and what web servers allow for a URL


def as_base(value: Any, encoding: Encoding) -> Any:
    """Convert an instance of a subclass of str, int, float or bytes to that type. Return other values unchanged."""
    if not encoding.is_strict and type(value) not in PLAIN_TYPES:
        for base, convert in _BASES.items():
            if issubclass(type(value), base):
                return convert(value)
    return value


class Plain(Kind):
    """The serializer for values that msgpack supports natively.

    Attributes:
        declared: the annotated types. `types` adds the narrower ones that they accept, such as int for float.
        merged: for a union, the kinds of its alternatives.
    """

    is_immutable = True
    merged: tuple[Plain, ...] = ()

    def __init__(self, text: str, declared: Iterable[type], empty: Callable[[], Any] | None = None) -> None:
        super().__init__(text, empty)
        self.declared = tuple(declared)
        self.types = frozenset(each for cls in self.declared for each in PLAIN_TYPES[cls])

    def write(self, taken: Any, encoding: Encoding, /) -> Any:
        if type(taken) in self.types:
            return taken
        if type(plain := as_base(taken, encoding)) not in self.types:
            raise Misfit(self.text, taken)
        return plain

    read = write


class Converted(Kind):
    """The serializer for a class whose instances each convert to one msgpack-native value.

    Args:
        is_usual: a quick test of a readable value. If it holds, `write` would give the same value back.
    """

    is_immutable = True

    def __init__(
        self,
        cls: type,
        write: Callable[[Any], Any],
        read: Callable[[Any], Any],
        empty: Callable[[], Any] | None = None,
        is_usual: Callable[[Any], object] | None = None,
    ) -> None:
        super().__init__(cls.__name__, empty)
        self.cls = cls
        self._write = write
        self._read = read
        self._is_usual = is_usual

    def write(self, taken: Any, encoding: Encoding, /) -> Any:
        if type(taken) is not self.cls:
            raise Misfit(self.text, taken)
        return self._write(taken)

    def write_column(self, taken: Sequence[Any], encoding: Encoding) -> list[Any]:
        if are_all(self.cls, taken) and self._are_simple(taken, encoding):
            return list(map(self._write, taken))
        return super().write_column(taken, encoding)

    def _are_simple(self, values: Sequence[Any], encoding: Encoding) -> bool:
        """Whether `write` adds nothing to the conversion of these values."""
        return True

    def read(self, plain: Any, encoding: Encoding, /) -> Any:
        value = self._read(plain)
        if encoding.is_bounded and self._write(value) != plain:  # Python versions differ on other spellings
            raise Misfit(self.text, plain)
        return value

    def read_all(self, plain: list[Any], encoding: Encoding) -> list[Any]:
        with suppress(*_MALFORMED):  # `read` finds the first bad value, and raises its error
            values = list(map(self._read, plain))
            if not encoding.is_bounded or self._are_acceptable(plain, values):
                return values
        return each(self.read, plain, encoding)

    def _are_acceptable(self, plain: list[Any], values: list[Any]) -> bool:
        if self._is_usual is not None and all(map(self._is_usual, plain)):
            return True
        return list(map(self._write, values)) == plain


class Member(Converted):
    """The serializer for an enum: members are encoded by name, or by value for a `Flag`."""

    def _pending_bits(self) -> int:
        new = old = 0  # a new flag may only combine old ones
        for name, flag in self.cls.__members__.items():  # type: ignore[attr-defined]
            if isinstance(flag, Flag):
                new, old = (new | flag.value, old) if name in self.pending else (new, old | flag.value)
        return new & ~old

    def read_all(self, plain: list[Any], encoding: Encoding) -> list[Any]:
        return each(self.read, plain, encoding) if self.pending else super().read_all(plain, encoding)

    def read(self, plain: Any, encoding: Encoding, /) -> Any:
        if self.pending and encoding.is_request:
            # Act like a class without the pending members. A flag's boundary says what that does with unknown bits.
            bits = plain & self._pending_bits() if type(plain) is int else 0
            boundary = getattr(self.cls, "_boundary_", None) if bits else None
            if boundary is STRICT or (type(plain) is str and plain in self.pending):
                raise Misfit(self.text, plain)
            if boundary is EJECT:
                return plain
            if boundary is CONFORM:
                plain &= ~bits
        try:
            return self._read(plain)
        except KeyError, ValueError:
            raise UnknownValue(f"{self.text}.{plain}" if type(plain) is str else f"{self.text}({plain!r})") from None
        except TypeError:
            raise Misfit(self.text, plain) from None


class Decimals(Converted):
    """The serializer for a `Decimal`, which is encoded as a string."""

    def read(self, plain: Any, encoding: Encoding, /) -> Any:
        if encoding.is_first:
            return Decimal(plain)
        if type(plain) is not str or not plain.isascii():
            raise Misfit(self.text, plain)
        value = Decimal(plain)
        if encoding.is_request and max(len(plain), abs(value.adjusted())) > MAX_DECIMAL_DIGITS:
            raise Unacceptable(f"has more than {MAX_DECIMAL_DIGITS:,} digits; round it")
        return value

    def read_all(self, plain: list[Any], encoding: Encoding) -> list[Any]:
        with suppress(*_MALFORMED):
            if "".join(plain).isascii() and max(map(len, plain)) <= MAX_DECIMAL_DIGITS:
                values = list(map(Decimal, plain))
                if max(map(abs, map(Decimal.adjusted, values))) <= MAX_DECIMAL_DIGITS:
                    return values
        return each(self.read, plain, encoding)


class Datetimes(Converted):
    """The serializer for a datetime or a time: ISO 8601, or [local time, fold, zone] if that would lose information.

    The zone is None, the key of a `ZoneInfo`, or a list of an offset in microseconds and a name.
    """

    def write(self, taken: Any, encoding: Encoding, /) -> Any:
        text = super().write(taken, encoding)
        if not encoding.has_zones:
            return text
        zone = self._zone(taken, encoding)
        is_plain_offset = type(zone) is list and zone[1] is None and not zone[0] % 1_000_000  # Python may round others
        if not taken.fold and (zone is None or is_plain_offset):
            return text
        return [taken.replace(tzinfo=None).isoformat(), taken.fold, zone]

    def _are_simple(self, values: Sequence[Any], encoding: Encoding) -> bool:
        if not encoding.has_zones:
            return True
        zones = map(id, map(attrgetter("tzinfo"), values))  # equal zones may have different names
        return {id(None), id(UTC)}.issuperset(zones) and not any(map(attrgetter("fold"), values))

    def _zone(self, value: datetime, encoding: Encoding) -> str | list[Any] | None:
        zone, offset = value.tzinfo, value.utcoffset()
        if type(zone) is ZoneInfo and _ZONE_KEY.fullmatch(zone.key or ""):
            return zone.key
        if zone is None or offset is None:
            return None
        is_fixed = zone.utcoffset(None) is not None
        if encoding.is_exact and not is_fixed:
            raise Unacceptable(
                f"has a time zone of type {type(zone).__name__} without a portable key; use ZoneInfo(key)"
            )
        name = value.tzname() if is_fixed else None
        return [offset // _MICROSECOND, None if name == timezone(offset).tzname(None) else name]

    def read(self, plain: Any, encoding: Encoding, /) -> Any:
        if type(plain) is not list or not encoding.has_zones:
            return super().read(plain, encoding)
        text, fold, zone = plain
        if type(zone) is str:
            zone = _named_zone(zone)
        elif zone is not None:
            offset, name = zone
            zone = timezone(offset * _MICROSECOND) if name is None else timezone(offset * _MICROSECOND, name)
        return super().read(text, encoding).replace(tzinfo=zone, fold=fold)

    def read_all(self, plain: list[Any], encoding: Encoding) -> list[Any]:
        if encoding.has_zones and {list}.issuperset(map(type, plain)):
            with suppress(Misfit, *_MALFORMED):
                texts, folds, keys = zip(*plain, strict=True)
                if {str}.issuperset(map(type, texts + keys)):
                    zones = {key: _named_zone(key) for key in dict.fromkeys(keys)}
                    rows = zip(super().read_all(list(texts), encoding), folds, keys, strict=True)
                    return [value.replace(tzinfo=zones[key], fold=fold) for value, fold, key in rows]
        return super().read_all(plain, encoding)


def _named_zone(key: str) -> ZoneInfo:
    try:
        if _ZONE_KEY.fullmatch(key):
            return ZoneInfo(key)
    except ZoneInfoNotFoundError, ValueError, IsADirectoryError, NotADirectoryError, ImportError:
        pass
    except PermissionError as error:
        if not (error.filename and Path(error.filename).is_dir()):  # how Windows refuses a key such as "Europe"
            raise
    raise Unacceptable("has a time zone that is unknown here; install the same tzdata on clients and members")


class Choice(Kind):
    """The serializer for a `Literal` type."""

    is_immutable = True

    def __init__(self, text: str, values: Iterable[Any]) -> None:
        super().__init__(text)
        self.values = list(values)
        self._values = {(type(value), value) for value in self.values}

    def write(self, taken: Any, encoding: Encoding, /) -> Any:
        plain = as_base(taken, encoding)
        if plain.__hash__ is None or (type(plain), plain) not in self._values:
            raise Misfit(self.text, taken)
        return plain

    def read(self, plain: Any, encoding: Encoding, /) -> Any:
        if self.pending and encoding.is_request and repr(plain) in self.pending:
            raise Misfit(self.text, plain)
        try:
            return self.write(plain, encoding)
        except Misfit:
            if type(plain) in {kind for kind, _ in self._values}:
                raise UnknownValue(repr(plain)) from None
            raise

    def write_column(self, taken: Sequence[Any], encoding: Encoding) -> list[Any]:
        return self._own_strings(taken) or super().write_column(taken, encoding)

    def read_column(self, plain: list[Any], encoding: Encoding) -> list[Any]:
        return self._own_strings(plain) or super().read_column(plain, encoding)

    def _own_strings(self, values: Sequence[Any]) -> list[str] | None:
        """Return the annotation's strings in place of equal ones, so that restored records share them."""
        own = {value: value for value in self.values if type(value) is str}
        return list(map(own.__getitem__, values)) if are_all(str, values) and own.keys() >= set(values) else None


class EnumValues(Choice):
    """The serializer for an enum in a model with `use_enum_values`.

    Such a field holds a value, or a member if pydantic has not validated it, as with a default. A member is encoded as
    a list of its value.
    """

    def __init__(self, cls: Any) -> None:
        super().__init__(cls.__name__, [member.value for member in cls])
        self._class = cls

    def write(self, taken: Any, encoding: Encoding, /) -> Any:
        return [taken.value] if type(taken) is self._class else super().write(taken, encoding)

    def read(self, plain: Any, encoding: Encoding, /) -> Any:
        if type(plain) is list and len(plain) == 1 and type(plain[0]) is not list:
            return self._class(super().read(plain[0], encoding))
        return super().read(plain, encoding)


CONVERTED: dict[type, Kind] = {
    datetime: Datetimes(datetime, datetime.isoformat, datetime.fromisoformat, is_usual=_USUAL_DATETIME.fullmatch),
    time: Datetimes(time, time.isoformat, time.fromisoformat),
    date: Converted(date, date.isoformat, date.fromisoformat),
    timedelta: Converted(
        timedelta, lambda span: span // _MICROSECOND, lambda count: timedelta(microseconds=count), timedelta
    ),
    UUID: Converted(UUID, lambda id: id.bytes, lambda data: UUID(bytes=data), is_usual=bytes.__instancecheck__),
    Decimal: Decimals(Decimal, str, Decimal, Decimal),
}


# Kinds for paths, IP addresses and URLs, which are encoded as strings.


class Address(Kind):
    """The serializer for values that are parsed from a string.

    Attributes:
        parse: builds a value from any of its spellings.
    """

    is_immutable = True

    def __init__(self, text: str, parse: Callable[[str], Any], *classes: type) -> None:
        super().__init__(text)
        self.parse = parse
        self._classes: tuple[Any, ...] = classes or (parse,)

    def write(self, taken: Any, encoding: Encoding, /) -> Any:
        if type(taken) not in self._classes and (encoding.is_strict or not self._is_related(taken)):
            raise Misfit(self.text, taken)
        return self._spell(taken)

    def read(self, plain: Any, encoding: Encoding, /) -> Any:
        if type(plain) is not str:
            raise Misfit(self.text, plain)
        if not encoding.is_request:
            return self.parse(plain)
        if len(plain) > MAX_ADDRESS_LENGTH:
            raise Unacceptable(f"has more than {MAX_ADDRESS_LENGTH:,} characters; send it as a str")
        try:
            value = self.parse(plain)
            if self._spell(value) == plain:  # versions of a parser differ on other spellings
                return value
        except ValueError:
            pass
        raise Unacceptable(f"must be a valid {self.text} in its normal form")

    def _is_related(self, value: Any) -> bool:
        return False

    def _spell(self, value: Any) -> str:
        return str(value)


class Paths(Address):
    """The serializer for a path."""

    def _is_related(self, value: Any) -> bool:
        return isinstance(value, PurePath)

    def _spell(self, value: Any) -> str:
        return str(value.as_posix())


class IpAddresses(Address):
    """The serializer for an IP address, interface or network."""

    def _spell(self, value: Any) -> str:
        if value.version == 4:
            return str(value)
        # Python versions print IPv4-mapped addresses differently.
        address, network = getattr(value, "network_address", value), getattr(value, "network", value)
        scope = f"%{address.scope_id}" if address.scope_id else ""
        prefix = f"/{network.prefixlen}" if hasattr(network, "prefixlen") else ""
        return f"{address.packed.hex(':', 2)}{scope}{prefix}"


class Urls(Address):
    """The serializer for one of pydantic's URL classes."""

    def _is_related(self, value: Any) -> bool:
        return isinstance(value, self._classes)


ADDRESSES: dict[str, Address] = {
    kind.text: kind
    for kind in (
        *[Paths(cls.__name__, cls, type(cls())) for cls in (Path, PurePath, PurePosixPath)],
        *[IpAddresses(cls.__name__, cls) for cls in (IPv4Address, IPv4Interface, IPv4Network)],
        *[IpAddresses(cls.__name__, cls) for cls in (IPv6Address, IPv6Interface, IPv6Network)],
        IpAddresses("IPvAnyAddress", ip_address, IPv4Address, IPv6Address),
        IpAddresses("IPvAnyInterface", ip_interface, IPv4Interface, IPv6Interface),
        IpAddresses("IPvAnyNetwork", ip_network, IPv4Network, IPv6Network),
    )
}
