"""The end-to-end benchmark: real daemons, with clients in separate processes."""
