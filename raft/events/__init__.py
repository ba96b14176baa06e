"""The events that a node reports to its observer (`observer.py`), and the tracer that creates them."""
