"""Membership features beyond the thesis: bootstrap, identity, removal, witnesses, recovery, cross-member checks."""
