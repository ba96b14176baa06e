"""The state that the acknowledged answers imply."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Call:
    """A call, as the model sees it.

    Attributes:
        command: the id of a generated command, or the name of one in the template.
        values: the arguments, or the columns of the row, by id; or the name of a colour.
        designs: the designs of the members at that time.
    """

    command: int | str
    values: dict | str
    designs: tuple


class Model:
    """Interprets designs. It shares no code with the product, and knows parts only by id.

    Attributes:
        touched: the ids that a call may have used.
    """

    def __init__(self, design):
        self.parts, self.values, self.rows, self.colours, self.rung = {}, {}, [], [], 0
        self.touched = set()
        self.activate(design)

    def activate(self, design):
        """Begin the design's new fields and columns at their defaults."""
        for part in design.stored.values():
            if part.id not in self.parts:
                self.parts[part.id] = part
                for owner in [self.values] if part in design.fields else self.rows:
                    owner[part.id] = part.default

    def drop(self, design, is_declared):
        """Drop what the design lacks. Unless that is declared, it must hold no data."""
        assert set(self.colours) <= set(design.colours), "the data has a colour that the class lacks"
        for id in self.parts.keys() - design.stored.keys():
            part = self.parts.pop(id)
            held = [owner.pop(id) for owner in (self.values, *self.rows) if id in owner]
            assert is_declared or set(held) <= {part.default}, f"the data of {part.name} is lost"

    def apply(self, call):
        """Apply a call that was not refused, and return its result."""
        columns = {part.id for design in call.designs for part in design.columns}
        if call.command == "paint":
            self.touched |= {colour for design in call.designs for colour in design.colours}
            self.colours.append(call.values)
            return len(self.colours)
        if call.command == "remind":
            self.touched |= columns
            self.rung += call.values[min(call.values)]
            return None
        if call.command == "insert":
            self.touched |= columns
            self.rows.append({id: call.values.get(id, self.parts[id].default) for id in columns & self.parts.keys()})
            return call.values
        commands = [each for design in call.designs for each in design.commands if each.id == call.command]
        defaults = {part.id: part.default or 0 for each in commands for part in each.arguments}
        amounts = {id: call.values.get(id, default) - default for id, default in defaults.items()}
        self.touched |= {call.command, commands[0].result, *[id for id, amount in amounts.items() if amount]}
        for step in {step for each in commands for step in each.steps}:
            self.touched |= columns if step.target in columns else {step.target}
            for owner in (self.values, *self.rows[-1:]):
                if step.target in owner:
                    owner[step.target] += step.factor * amounts[step.argument]
        return self.values[commands[0].result]

    def check(self, design, machine):
        """Compare a replica with the model, once no alarm is pending."""
        assert by_id(design.fields, machine) == self.values
        assert [by_id(design.columns, row) for row in machine.rows] == self.rows
        assert [colour.name for colour in machine.colours] == self.colours
        assert machine.rung == self.rung


def by_id(parts, owner):
    return {part.id: getattr(owner, part.name) for part in parts}
