"""Raft as a pure state machine, and an actor that runs it. Imports nothing, not even the standard library.

Start here, then read `node.py`. "Paper" is Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm"
(extended version); "thesis" is Ongaro's dissertation; "contract" is `docs/contract.md`.

Theory of operation
===================

A cluster replicates one log of commands: every member holds the same commands in the same order. Time is divided into
numbered *terms*. Each term begins with an election and has at most one *leader*, the only member that may append to the
log (paper section 5).

Two numbers matter. The *term* detects stale members: a node responds to a message from a lower term with its own term
and otherwise ignores it, and adopts a higher term at once. The *commit index* marks the end of the committed entries:
they are durable on a majority, and every later leader has them in its log.

    follower ──election timeout──► pre-candidate ──majority would vote for it──► candidate ──majority voted──► leader
        ▲                                │                                           │                            │
        └────────────────────────────────┴───────────────────────────────────────────┴────────────────────────────┘
          hears from this term's leader, sees a higher term, or (as leader) loses its quorum

*Input*: messages from other members (`step`), the passage of time (`tick`), commands (`propose`), and reports of what
the runtime has done (`persisted`, `applied`). Every call that depends on time takes `now`, in milliseconds of one
monotonic clock. The node has no clock, socket, disk or thread, and calls nothing outside this package.

*Output*: `ready` returns values: one numbered write for the disk, messages, entries to apply, events. `deadline` is the
time at which `tick` is due.

Disk writes are asynchronous. A leader replicates entries while it still writes them to its own disk (thesis section
10.2.1), and counts itself towards the quorum only when that write is durable. A reply that makes a promise (a vote, an
acknowledgement) is held until the write it depends on is durable. Held replies are dropped when the term or the role
changes.

Membership is stored in the log as configuration entries (`membership.py`), and a member is identified by its id plus
one specific disk (`members/identity.py`). A member that starts without a cluster may have lost its disk, so it checks
with its peers before it helps to bootstrap one (`members/bootstrap.py`). A member that was removed while offline learns
of its removal from the first member it contacts, and stops campaigning (`members/removal.py`).

Invariants, which the simulator checks after every event:

- Term and vote change only in `_enter_term` and `cast_vote`. The term never decreases, and a vote is never withdrawn.
- A message is sent only once the term it carries is durable (a leader's term became durable before its election).
- The role alone decides how a message is handled: one file per role, one method `on_...` per message. Messages
  about the state machine go to `Node.extensions` instead, after the same checks in `step`.
- The log's indexes satisfy the inequalities given in `log.py`.
"""


def const(value):
    """Return the value. MicroPython inlines such constants, and stores no global if the name starts with `_`."""
    return value
