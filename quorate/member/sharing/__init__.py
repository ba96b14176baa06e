"""How the processes on one host share a member (contract H9 to H12).

The *owner* is the process that runs the member. The others are *attached* to it, and take over when it is gone. Start
reading at `process.py`. Only `rendezvous.py` and the modules behind it do I/O, so the simulator runs all the rest.
"""
