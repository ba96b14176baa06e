"""The commands of `quorate`, one module each; `quorate/cli/main.py` imports a module when its command runs."""
