"""One cache's settings."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any

from django.core.exceptions import ImproperlyConfigured

CALL_TIMEOUT_S = 10.0  # outlasts two elections, so that the loss of a leader fails no request

_KNOWN = ("LOCAL_READS", "CALL_TIMEOUT", "IGNORE_EXCEPTIONS")
_NAME = re.compile(r"[A-Za-z0-9_.-]{0,64}")


class Reads(Enum):
    """Where a cache is read. The values are those of `LOCAL_READS`."""

    LEASED = None  # in this process while the host has a read lease, and otherwise in the cluster
    CLUSTER = False
    STALE = True  # like `LEASED`, but also in this process without a lease


@dataclass(frozen=True)
class Options:
    """The validated `LOCATION` and `OPTIONS` of an alias in `CACHES`."""

    location: str
    reads: Reads
    call_timeout_s: float
    ignores_outages: bool


def parse_options(location: object, params: Mapping[str, Any]) -> Options:
    """Validate the settings, or raise `ImproperlyConfigured`.

    The errors quote no value, since one that is left over from Redis may contain a password.
    """
    if not isinstance(location, str) or not _NAME.fullmatch(location):
        raise ImproperlyConfigured(
            "the LOCATION of a Quorate cache is a name, not an address; remove it, or use up to 64 letters, digits, "
            "dots, hyphens and underscores"
        )
    for name in _KNOWN:
        if name in params:
            raise ImproperlyConfigured(f"{name} has no effect beside BACKEND; move it into the cache's OPTIONS")
    given = params.get("OPTIONS", {})
    unknown = sorted(given.keys() - _KNOWN)
    if unknown:
        hint = ". The cluster's eviction budget limits its size" if "MAX_ENTRIES" in unknown else ""
        raise ImproperlyConfigured(
            f"the OPTIONS of a Quorate cache are {', '.join(_KNOWN)}; correct or remove {', '.join(unknown)}{hint}"
        )
    call_timeout_s = given.get("CALL_TIMEOUT", CALL_TIMEOUT_S)
    if type(call_timeout_s) not in (int, float) or not 0 < call_timeout_s < math.inf:
        raise ImproperlyConfigured("the cache option CALL_TIMEOUT must be a positive number of seconds")
    return Options(
        location,
        reads=Reads(_flag(given, "LOCAL_READS")) if "LOCAL_READS" in given else Reads.LEASED,
        call_timeout_s=call_timeout_s,
        ignores_outages=_flag(given, "IGNORE_EXCEPTIONS"),
    )


def _flag(given: Mapping[str, Any], name: str) -> bool:
    value = given.get(name, False)
    if not isinstance(value, bool):
        raise ImproperlyConfigured(f"the cache option {name} must be True or False; leave it out for the default")
    return value
