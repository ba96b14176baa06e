"""Makes a command take effect completely or not at all, and a query never (contract T2).

A copy of the state for each call would be far too slow, so the state logs its own changes. Its containers are
subclasses of the standard ones (`dicts`, `sequences`, `journaled`), and the classes of its records have write barriers
(`barriers`). Both add a step to the `journal` of the running call before they change anything. Reads are not
intercepted, so a call costs what it writes, whatever the size of the state.

A call stores ordinary lists, dicts and sets, which it may still change through its own variables. They are new, so a
rollback only has to drop them. At the commit, `rules` checks what the call has stored against the annotations, and
replaces those containers with journaled ones. `effects` makes a checksum of the changes, against which a replay is
checked. `manager` runs all this for a replica.

The state's sets also have the same order on every replica (contract T9); see `sets` and `new_sets`.
"""
