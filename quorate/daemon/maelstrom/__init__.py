"""A member that runs on Maelstrom's network (`quorate serve --maelstrom`): JSON lines on stdin and stdout.

Start reading at `service.py`; `docs/maelstrom.md` explains the purpose.
"""
