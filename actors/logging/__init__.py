"""The daemon's log: lines, formats, and the writer thread."""
