"""Every case in which the simulator suspends a check or withholds a fault, so that a correct product passes.

`docs/contract.md` gives the assumption behind each, under "Exemptions".
"""

from enum import Enum, unique


@unique
class Exemption(Enum):
    """The value says what the simulator leaves out."""

    NO_ABLE_GROUP = "progress, while no majority is healthy and linked to a member that can win"
    CAPTURED = "progress, while a troubled leader or candidate occupies a member of the majority"
    ASTRAY = "progress over a link whose ends cannot find each other"
    TROUBLED_LEADER = "stable leadership, after a fault of the leader, its majority or a rival"
    HANDOVER = "stable leadership, after the leader had a reason to hand over"
    DISTURBED_LINK = "promptness, after a fault of a link or of one of its ends"
    SPLIT_CLUSTER = "progress and recovery, where the members may have formed a second cluster"
    ENDLESS_LOSS = "message loss, late in a long recovery and while a divergence awaits detection"
    INSTALLING = "the report of a stuck follower, and the limit on a stall in a recovery, while states are installed"
    IRREGULAR_FOLLOWER = "prompt appends and stuck reports for a witness; reports and pacing after lost entries"
    LAST_MAJORITY = "the loss of a disk that the majority needs"
    BOOTSTRAP = "lost disks and edited peers before the first commit, or else the check for a second cluster"
    HIDDEN_CLUSTER = "empty members that cannot find the cluster, or else the check for a second cluster"
    UNBOUND_DISK = "a disk of another kind under an id that is not bound"
    WILD_CLOCK = "lease reads if clocks jump, locks also if they drift; jobs for two TTLs after a leader's jump"
    CLOCK_JUMP = "a backward jump, in the limits of staleness, tenures and transfers; a forward one, in a guest's"
    VOLATILE_DISK = "restarts without a replacement, if disks never sync"
    UNSYNCED_ENTRY = "the checks of a single history, once a power loss has dropped a committed entry"
    AMNESIA = "the checks of a single history, in the drills that roll disks back or empty most of them"
    FULL_AT_START = "a start on a full disk, after a failed sync or without the space that the log keeps back"
    END_OF_LOG = "truncating or replacing the newest segment, and deleting it after a crash"
    SMALL_SEGMENT = "segments that are too small for a schema, or for a queue's reserve"
    BOARD = "failing snapshots and new machine versions on boards"
    UNAGREED_MACHINE = "typed calls to a used store at feature levels 4 to 6, until the members agree on their machine"
    WRONG_FIRST_LEADER = "logs so short that a first leader with the wrong machine sends its snapshot to the others"
    REFUSED_RELEASE = "the survival of a worker that must be refused, and in `deploys` the rest of the run"
    PROVISIONAL_STATE = "the sizes of stored replies in a provisional state"
    REPLACED_HISTORY = "that a watch's response is full, if the store was restored or renumbered past its start"
    FROZEN_PROCESS = "the time limits of a process that may be frozen or not reading, and the exclusion of its jobs"
    LARGE_STATE = "the last snapshot of a stop that times out, after long work on the state"
    CALL_IN_OUTAGE = "the success of calls and the survival of leases, under harsh faults"
    UNDECIDED_HISTORY = "linearizability of a key whose history exceeds the search budget"

    def covers(self, condition: object = True) -> bool:
        """Return whether the condition holds. Code that makes an exception asks this, and so names its reason."""
        return bool(condition)
