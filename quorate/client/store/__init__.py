"""The calls of the key-value store, and the objects that they return."""
