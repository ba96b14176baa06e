"""Which release's code applies a typed machine's entries, and how the state passes to the next (contract T5, ADR 0027).

The log names the *code in force*, and a replica that has it is a *holder*. Once other code has run a command on a
replica, its state is *provisional*: it answers no command and no linearizable read, and is neither saved nor sent. A
digest or a transfer makes it *certain* again. Read in this order:

    entries.py     the three entries: MARK, SEAL and SWITCH
    in_force.py    what they do to one replica
    reports.py     what the replicas tell the leader, and what it tells them
    switching.py   the leader's part: when to switch, to which code, and from whose state
    rollout.py     every replica's part: reporting, fetching a state, and readiness
    fitness.py     whether a release can take the state over
    evidence.py    the checksums against which a provisional replica checks its results
    healing.py     a holder that has diverged from the majority

The core moves the snapshots (`raft/members/state_transfer.py`), and guards reads (`raft/driver/certain_reads.py`).
"""
