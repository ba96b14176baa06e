"""Argument types for the command lines of the tools in `tests/`."""

import argparse


def at_least(minimum):
    def integer(text):
        if int(text) < minimum:
            raise argparse.ArgumentTypeError(f"must be at least {minimum}")
        return int(text)

    return integer
