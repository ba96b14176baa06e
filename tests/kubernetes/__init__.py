"""A package, so that its cluster stops after its last test instead of taking CPU time until the session ends."""
