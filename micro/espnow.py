"""ESP-NOW: boards with an ESP32 speak with each other by radio, without an access point.

The frames are those of UDP (see `link.py`), in datagrams of 250 bytes.
"""

from .transport import DatagramTransport

SCHEME = "espnow://"  # of addresses
DATAGRAM_BYTES = 250
PEERS = 20  # that a radio can send to
IN_TRANSIT = 8  # datagrams whose end the radio has not reported yet; with more, its `send` could wait for seconds
SILENT_MS = 500  # after so long without a report, none will come
RECEIVE_BUFFER_BYTES = 4096  # 15 datagrams


class EspNowTransport(DatagramTransport):
    """The connection to the other members.

    Args:
        id: this member.
        link: `espnow:` and the channel.
        peers: see `DatagramTransport`; the addresses are like `espnow://a4:cf:12:0b:5e:01`.
        random, now_ms: see `Board`.
        radio: the carrier; by default that of this board.

    Raises:
        ValueError: the channel or an address is invalid, or there are too many peers.
    """

    def __init__(self, id: str, link: str, peers: "dict[str, dict[str, str]]", random, now_ms, radio=None) -> None:
        if len(peers) > PEERS:
            raise ValueError(f"ESP-NOW reaches {PEERS} peers, not {len(peers)}")
        if radio is None:
            radio = Radio(channel_of(link), now_ms)
        super().__init__(id, peers, address_of, radio, DATAGRAM_BYTES, random, now_ms)


def channel_of(link: str) -> int:
    """Return the channel that a link names."""
    name, _, channel = link.partition(":")
    if name != "espnow" or not channel.isdigit() or not 1 <= int(channel) <= 13:
        raise ValueError(f"the link must be like espnow:6, with a channel from 1 to 13, not {link}")
    return int(channel)


def address_of(text: str) -> bytes:
    """Return the hardware address that is written like `espnow://a4:cf:12:0b:5e:01`."""
    digits = text[len(SCHEME) :].split(":")
    try:
        if text.startswith(SCHEME) and len(digits) == 6:
            return bytes([int(pair, 16) for pair in digits])
    except ValueError:
        pass
    raise ValueError(f"the address must be like espnow://a4:cf:12:0b:5e:01, not {text}")


class Radio:
    """The radio of an ESP32; it belongs to ESP-NOW alone, because an access point would choose the channel.

    Args:
        channel: the same for all members.
        now_ms: the clock.
    """

    def __init__(self, channel: int, now_ms) -> None:
        from espnow import ESPNow  # type: ignore[import-not-found]
        from network import WLAN  # type: ignore[import-not-found]

        station = WLAN(WLAN.IF_STA)
        station.active(False)  # a soft reset leaves it as it was
        station.active(True)
        station.disconnect()
        station.config(channel=channel, pm=WLAN.PM_NONE)  # a radio that saves power sleeps through datagrams
        self.source = ESPNow()
        self.source.config(rxbuf=RECEIVE_BUFFER_BYTES)
        self.source.active(True)
        self._now = now_ms
        self._peers: "list[bytes]" = []
        self._reported = 0  # datagrams that the radio has reported on
        self._since_ms = 0  # when that number last changed
        self._forgotten = 0  # datagrams on which no report will come

    def send(self, address: bytes, datagram: bytes) -> bool:
        """Begin to send a datagram; return False if the radio is busy."""
        if self._in_transit() >= IN_TRANSIT:
            return False
        try:
            if address not in self._peers:
                self.source.add_peer(address)
                self._peers.append(address)
            self.source.send(address, datagram, False)
        except OSError:
            pass  # lost, like any that nobody hears
        return True

    def _in_transit(self) -> int:
        sent, reported = self.source.stats()[:2]
        pending: int = sent - reported
        now = self._now()
        if reported != self._reported:
            self._reported = reported
            self._since_ms = now
            self._forgotten = min(self._forgotten, pending)
        elif now - self._since_ms >= SILENT_MS:
            self._since_ms = now
            self._forgotten = pending
        return pending - self._forgotten

    def receive(self) -> "tuple[bytes, bytes] | None":
        """Return the next datagram that has arrived, with the address of its sender."""
        address, datagram = self.source.recv(0)
        return None if address is None else (address, datagram)
