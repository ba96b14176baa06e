"""State machines whose commands are typed methods, with automatic snapshots.

docs/typed-commands.md shows how to use them. To read the code, start at `machine.py`, and then `replica.py`. Of the
subpackages, `safety/` guards a machine across edits and deploys, `releases/` passes the state from one release to the
next, `quota/` limits the size of the state, and `checks/` validates arguments before they are sent.
"""
