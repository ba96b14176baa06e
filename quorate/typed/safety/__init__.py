"""What guards a typed machine across edits and deploys (contract T4, T5, M16).

The log holds method calls, so the effect of an entry depends on the class that applies it, and users edit that class.
A member may replay entries that another release wrote, and the members of a rolling deploy run different classes.
Either can change the state without an error. From feature level 7 on, the log therefore names the code in force
(`typed/releases/`). That rests on three guards, each of which catches what the previous one misses:

1. The *schema* holds what a class declares: commands, fields, types and defaults. It is replicated state, so all
   members read an entry alike, and an addition takes effect at one index. A class that does not fit it is refused.
2. The schema says nothing of what a method does. So a member *notes* a checksum of each result and each effect. After
   a restart it gives up a replay that contradicts its notes: it fetches the state of the code in force, or is refused.
3. Notes cover only a member's own past. So the members also compare *checksums* of their fields.

A refused class has changed nothing, so the previous release still starts. Read in this order:

    schema.py          a class's schema, as plain data; it consists of `parts.py`
    compatibility.py   whether a class may run under a schema; `unions.py` has the hard case
    widening.py        types that differ only in how many values they have
    state_shape.py     what snapshots hold under the code in force, and what is set aside
    in_force.py        the replicated schema, and the entries that change it
    level_6.py         the rules that hold instead until the first switch of code
    gaps.py            the calls that a class cannot reproduce, because it lacks a part of the code in force
    bytecode.py        which fields a method may use
    notebook.py        the file of notes; `recorder.py` fills it
    foresight.py       how a replay reads the entries before the first schema
    replay_check.py    the check of a replay against the notes
    unsaveable.py      why a replay was needed at all, if a value in the state lets no snapshot succeed
    trial_snapshots.py finds such a value early, and keeps the feature level from rising
    migration.py       runs `migrate` on a copy, before a version takes effect; `replica_copy.py` makes the copy
    checksums.py       what the members compare, and how one judges itself
    audit.py           replays the log when states differ, because the majority's may be the wrong one
    spares.py          the replicas for an audit, or a trial of `migrate`; `spare_work.py` runs their slices
    schema_file.py     the schema as JSON, so that `quorate check` finds a bad edit before the deploy

The leader's part exchanges messages and proposes entries, so it is in the core, to which schemas and checksums are
opaque: `raft/members/schema_changes.py` polls the members' classes, and `raft/members/checksum_comparison.py` collects
their checksums. The core reaches this package through `typed/hooks.py`, and `typed/guards.py` builds its parts.

A member without a typed machine loads none of this, so what every member must know is in `actors/`: the errors
`SchemaDiffers` and `ReplayDiffers`, the losses that a user may accept (`accepted_changes.py`), and the notes' file in
the data directory (`storage/notes_file.py`).
"""
