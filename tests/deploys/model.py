"""The state that the acknowledged answers imply."""

from dataclasses import dataclass

from quorate.transport_sim.world.checker_state import InvariantError


@dataclass(frozen=True)
class Call:
    """A call, as the model sees it.

    Attributes:
        command: the id of a generated command, or the name of one in the template.
        values: the arguments, or the columns of the row, by id; or the name of a colour.
    """

    command: int | str
    values: dict | str


class Model:
    """Interprets designs. It shares no code with the product, and knows parts only by id.

    Attributes:
        design: the one in force.
        touched: the ids that a call may have used.
        aside: the ids of the fields and columns that keep their data, although no member has them.
    """

    def __init__(self, design):
        self.parts = {}
        self.values = {}
        self.rows = []
        self.colours = []
        self.rung = 0
        self.touched = set()
        self.aside = set()
        self.writes = []  # the call's position, the values or the row, the id, and the amount
        self.switch(design)

    def replay(self, design, position):
        """Let other code run the calls after a position, which have no records. It writes only what it has (T5)."""
        for at, owner, id, amount in self.writes:
            if at > position and id not in design.stored:
                owner[id] -= amount

    def switch(self, design):
        """Put a design in force. Its new fields and columns begin at their defaults."""
        self.design = design
        self.parts |= design.stored
        for part in design.stored.values():
            for owner in [self.values] if part in design.fields else self.rows:
                owner.setdefault(part.id, part.default)

    def drop(self, design, is_declared):
        """Drop what a design lacks, now that every member has it. Unless that is declared, it must hold no data."""
        if not set(self.colours) <= set(design.colours):
            raise InvariantError("T4", "the data has a colour that the class lacks")
        for id in self.parts.keys() - design.stored.keys() - self.aside:
            if self.holds_data(self.parts[id]) and not is_declared:
                raise InvariantError("T4", f"the data of {self.parts[id].name} is lost")
            for owner in (self.parts, self.values, *self.rows):
                owner.pop(id, None)

    def holds_data(self, part):
        return any(owner.get(part.id, part.default) != part.default for owner in (self.values, *self.rows))

    def apply(self, call, position):
        """Apply a call that was not refused, and return its result."""
        design = self.design
        columns = {part.id: part.default for part in design.columns}
        if call.command == "paint":
            self.touched.add(call.values)
            self.colours.append(call.values)
            return len(self.colours)
        if call.command == "remind":
            self.touched |= columns.keys()
            self.rung += call.values[min(call.values)]
            return None
        if call.command == "insert":
            self.touched |= columns.keys()
            self.rows.append(columns | call.values)
            return call.values
        command = next((each for each in design.commands if each.id == call.command), None)
        if command is None:
            raise InvariantError("T5", "the code in force lacks a command that has succeeded")
        amounts = {part.id: call.values.get(part.id, part.default) - part.zero for part in command.arguments}
        self.touched |= {command.id, *[id for id, amount in amounts.items() if amount]}
        for step in command.steps:
            self.touched.add(step.target)
            for owner in (self.values, *self.rows[-1:]):
                if step.target in owner:
                    amount = step.factor * amounts[step.argument]
                    owner[step.target] += amount
                    self.writes.append((position, owner, step.target, amount))
        return self.values[command.result]

    def check(self, design, machine):
        """Compare a replica with the model, once no alarm is pending."""
        rows = [by_id(design.columns, row) for row in machine.rows]
        found = by_id(design.fields, machine), rows, [colour.name for colour in machine.colours], machine.rung
        implied = self.values, self.rows, self.colours, self.rung
        if found != implied:
            raise InvariantError("T4", f"the state is {found}, but the answers imply {implied}")


def by_id(parts, owner):
    return {part.id: getattr(owner, part.name) for part in parts}
