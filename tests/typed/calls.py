"""Calls, saves and copies typed machines without a cluster."""


def request(machine, name, *args, **kwargs):
    return type(machine)._typed.calls[name].encode(args, kwargs)


def do(machine, name, *args, **kwargs):
    """What a caller gets."""
    declared = type(machine)._typed.calls[name]
    carry_out = machine.apply if declared.mark.is_command else machine.read
    return declared.answer(carry_out(declared.encode(*declared.checked(args, kwargs))))


def saved(machine):
    return b"".join(machine.snapshot())


def copy(machine, make=None):
    other = (make or type(machine))()
    other.restore([saved(machine)])
    return other
