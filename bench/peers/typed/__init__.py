"""The typed growth run: what a large typed machine costs, and whether its members stay responsive."""
