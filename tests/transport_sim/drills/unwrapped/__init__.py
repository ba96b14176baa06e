"""Small clusters whose members disagree about which state machine they run (contract C12, M15).

Elsewhere the simulator wraps each machine and tags its commands. That hides the names and the bytes by which a member
recognizes its cluster's machine. Here the machines run as they are, and are judged by what their clients see.
"""
