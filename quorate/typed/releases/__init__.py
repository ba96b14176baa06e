"""Which release's code applies a typed machine's entries, and how the state passes to the next (contract T5, ADR 0027).

During a deploy the replicas run different code, and the same command could give each of them another state. So the log
names one release's code as the *code in force*, and only that code decides what a command does. These terms recur:

- A *holder* is a replica that has the code in force. A *rollout* lasts while some replica has other code.
- A replica with other code keeps applying the log, so that its local reads stay fresh. Once it has run a command, its
  state is *provisional*: it answers no command and no linearizable read, and is neither saved nor sent.
- A state is *certain* if it is the one that the log defines. A provisional state becomes certain again when its
  *digest*, a set of checksums, matches the leader's, or when a snapshot from another replica replaces it (a
  *transfer*).
- A provisional state is *lost* if only a transfer can make it certain, usually because a check has shown it to be
  wrong.
- A *switch* puts other code in force. The leader logs a `Mark`, and appends no commands after it; this is the *fence*.
  It then logs a `Seal` with the digest of the state at the fence, waits until a quorum has that state on disk, and logs
  the `Switch`.

Read in this order:

    names.py       what makes a release: `project.py` reads the files and packages, `reach.py` finds the constants
    differences.py in which of those parts two replicas differ
    entries.py     the three entries: MARK, SEAL and SWITCH
    trust.py       how far a replica's state is trusted, with the table of transitions
    in_force.py    what the entries do to one replica
    reports.py     the replicas' reports to the leader, and the leader's plan
    phases.py      the phases of a switch, with the table of transitions
    switching.py   the leader's part: when to switch, to which code, and from whose state
    rollout.py     every replica's part: reporting, fetching a state, and readiness
    fitness.py     whether a release can take the state over
    evidence.py    the checksums against which a provisional replica checks its results and effects
    healing.py     how a holder recovers after it has diverged from the majority

The core moves the snapshots (`raft/members/state_transfer.py`), and guards reads (`raft/driver/certain_reads.py`).
"""
