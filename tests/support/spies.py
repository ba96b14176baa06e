"""Watches the calls of a function that keeps working."""


def spy_on(monkeypatch, owner, name, note):
    """Return a list that gets what `note` makes of the arguments of each call."""
    notes = []
    original = getattr(owner, name)

    def spy(*args, **kwargs):
        notes.append(note(*args))
        return original(*args, **kwargs)

    monkeypatch.setattr(owner, name, spy)
    return notes
