"""A member that uses the network of Maelstrom (`quorate serve --maelstrom`): lines of JSON on stdin and stdout.

Start reading at `service.py`; `docs/maelstrom.md` explains the purpose.
"""
