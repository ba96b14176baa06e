"""What every member runs, whether it is a daemon, is embedded in a program, or is simulated.

Read `ports.py` for what a member needs from its environment, `assembly.py` for how it is built from that, and
`member.py` for how it stops. `system.py` has the ports of a real process.
"""
