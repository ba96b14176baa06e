"""The transport between members."""
