# The old name of `quorate.recipes`, for type checkers; `quorate.compat` provides it at run time.
from quorate.recipes import *  # noqa: F403
