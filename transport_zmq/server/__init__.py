"""The port on which a node serves clients."""
