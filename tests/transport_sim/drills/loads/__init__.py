"""Short runs of a small, quiet cluster under one kind of load. Start with `rotation.py` and `drill.py`.

Many promises name a time or an amount of work: a snapshot follows half a second after the last write, or one capture
serves all backups. Amid random faults, a check of these would need the product's own rules to tell an excuse from a
bug. In a drill nothing else happens, so it can hold a member to the contract's figures, in true time.
"""
