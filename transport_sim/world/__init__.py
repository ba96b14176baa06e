"""The simulated world: virtual time, machines, disks and networks."""
