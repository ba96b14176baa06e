"""Planted bugs in the links, the flash and the map of boards."""

from functools import partial

from .mutation import in_package

_bug = partial(in_package, "micro")

BOARDS = (
    _bug(
        "reordered datagram can be replayed",
        "link",
        "        self._seen |= bit\n",
        "",
        "tests/micro/test_link.py::test_no_message_is_delivered_twice_under_network_faults_and_restarts",
    ),
    _bug(
        "vote goes to another incarnation",
        "link",
        'if getattr(message, "candidate", 0) not in (0, self.incarnation):',
        "if False:",
        "tests/micro/test_link.py::test_vote_is_sent_only_to_the_requesting_incarnation",
    ),
    _bug(
        "late acknowledgement counts for the next message",
        "parts",
        "if number != self._number or self.repeat_at is None:",
        "if self.repeat_at is None:",
        "tests/micro/test_parts.py::test_late_acknowledgement_does_not_count_for_the_next_message",
    ),
    _bug(
        "vote is not written to the flash",
        "flash",
        "            stored.vote = write.vote\n",
        "",
        "tests/micro/test_flash.py::test_storage_lifecycle_works_with_real_syncs",
    ),
    _bug(
        "downloaded snapshot is not verified",
        "flash",
        "if not fits or (chunk.last and received.fingerprint != chunk.fingerprint):",
        "if not fits:",
        "tests/micro/test_flash.py::test_corrupt_snapshot_download_is_dropped",
    ),
    _bug(
        "restored map counts its headers as data",
        "map",
        "sum(end - at - 4 for",
        "sum(end - at for",
        "tests/micro/test_map.py::test_restored_map_has_the_same_contents_and_free_space",
    ),
)
