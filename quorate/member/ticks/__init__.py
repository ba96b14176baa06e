"""Runs the ticks of schedules, each under a lease, in one of the processes that declare them (H13, ADR 0022).

A tick is one due time of a schedule. The processes coordinate through keys in the store. One of them *claims* a due
tick with a transaction, calls the function while it renews the claim's lease, and then records the outcome.

    board.py      the keys, and a process's copy of them
    ranking.py    which process is preferred for a schedule
    scheduler.py  the one timer, which decides what each schedule needs next
    claim.py      one attempt at a tick, from its claim to its record
    runner.py     calls the functions, in the host's threads or tasks; all the rest lives on the member's loop
    steward.py    what a member does for schedules even if it declares none
"""
