"""Tells whether a board can be reached at an address."""

from __future__ import annotations

import re
from ipaddress import IPv4Address

from quorate.micro.espnow import SCHEME as RADIO

_UDP = re.compile(r"udp://(.*):([0-9]+)")
_MAC = re.compile(r"[0-9a-f]{1,2}(:[0-9a-f]{1,2}){5}", re.IGNORECASE)
_MEANT_AS_IP = re.compile(r"(.*\.)?[0-9]+\.?|([0-9]+\.){3}[^.]*")  # no top-level domain is a number
_LABEL = re.compile(r"(?!-)[\w-]{1,63}(?<!-)", re.ASCII)


def address_problem(address: str) -> str | None:
    """Return why no member can have this `udp://` or `espnow://` address, with a remedy; None if one can."""
    if address.startswith(RADIO):
        return _mac_problem(address.removeprefix(RADIO))
    match = _UDP.fullmatch(address)
    if not match:
        return "write it like udp://192.168.1.11:7400"
    host, port = match.groups()
    if "://" in host:
        return "write the host without a scheme, such as 192.168.1.11"
    if len(port) > 5 or not 0 < int(port) < 65536 or host.count(":") == 1:
        return "the port must be a number from 1 to 65535"
    if _MAC.fullmatch(host):
        return "it is a MAC address, which needs --channel"
    if ":" in host:
        return "boards do not support IPv6; use an IPv4 address, such as 192.168.1.11"
    if not _MEANT_AS_IP.fullmatch(host):
        is_name = len(host) <= 253 and all(_LABEL.fullmatch(label) for label in host.removesuffix(".").split("."))
        return None if is_name else "the host must be a name or an IPv4 address, such as 192.168.1.11"
    try:
        ip = IPv4Address(host)
    except ValueError:
        return "an IPv4 address is four numbers from 0 to 255 without leading zeros, such as 192.168.1.11"
    if ip.is_multicast:
        return "it is a multicast address; use the member's own"
    if ip.is_reserved or ip.packed[0] == 0:
        return "it is a wildcard, broadcast or reserved address; use the member's own"
    # Only the netmask could tell for sure, but home routers divide 192.168.0.0/16 into networks of 256 addresses.
    if (host.startswith("192.168.") and ip.packed[3] in (0, 255)) or host.endswith(".255.255"):
        return "it is the broadcast address of a network, or the network itself; use the member's own"
    return None


def _mac_problem(text: str) -> str | None:
    if not _MAC.fullmatch(text):
        return "a MAC address is six pairs of hexadecimal digits, such as a4:cf:12:0b:5e:01"
    octets = [int(pair, 16) for pair in text.split(":")]
    if octets[0] & 1 or not any(octets):
        return "it is a multicast, broadcast or null MAC address; use the one that network.WLAN().config('mac') shows"
    return None
