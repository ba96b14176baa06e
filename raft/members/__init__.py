"""Membership beyond the thesis: bootstrap, identity, removal, witnesses, recovery, and checks across members."""
