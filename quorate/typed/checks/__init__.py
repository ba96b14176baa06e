"""The checks that a call's arguments declare: bounds, pydantic's validators and `__post_init__`.

They run before the call is sent, and the log holds their result. So they need not be deterministic or idempotent, and
may change between releases without changing what a logged command did.

`arguments.py` compiles an annotation into a function that checks a value, with the help of `bounds.py` and
`validators.py`. A Python caller runs that function itself. A JSON caller lacks the class, so it checks the bounds in
the description, and asks a member for the rest; see `on_member.py`.
"""
