"""Random edits to a `Design`."""

from dataclasses import dataclass, replace
from itertools import count

from tests.deploys.designs import Command, Design, Part, Step, swapped

SAFE, DECLARED, UNDECLARED, BEHAVIOUR = "safe", "declared", "undeclared", "behaviour"


@dataclass(frozen=True)
class Edit:
    """The result of an edit.

    Attributes:
        kind: a member must accept a `SAFE` edit, and a `DECLARED` or `BEHAVIOUR` one after a clean stop.
        subject: a refusal must match this pattern.
    """

    kind: str
    design: Design
    subject: str = ""


class Editor:
    """Draws designs and edits. Each method that takes a design returns an `Edit`, or None if it does not apply."""

    def __init__(self, rng):
        self.rng = rng
        self._ids = count(1)
        self._first_ids = set()

    def first_design(self):
        rng = self.rng
        fields = tuple(self._part("field") for _ in range(rng.between(1, 3)))
        design = Design(fields, (self._part("column", is_required=True), self._part("column")), ())
        for _ in range(rng.between(1, 3)):
            design = self.add_command(design).design
        self._first_ids = design.ids
        return design

    def edit(self, design):
        """Return the name of a random edit, and its result."""
        additions = [self.add_command, self.add_field, self.add_argument, self.add_colour]
        safe = [self.declare_rename, self.refactor, self.raise_version, self.widen, self.change_default]
        others = [self.rename, self.remove, self.retype, self.drop, self.require_argument, self.rename_alarm]
        while True:
            method = self.rng.pick([*additions * 2, *safe, *others, self.change_factor, *[self.retire] * 4])
            if edit := method(design):
                return method.__name__, edit

    # Additions and refactorings

    def add_command(self, design):
        rng, id = self.rng, next(self._ids)
        arguments = tuple(self._part("argument", rng.happens(0.5)) for _ in range(rng.between(1, 2)))
        result = rng.pick(design.fields).id
        steps = tuple(self._step(target, rng.pick(arguments)) for target in (result, rng.pick(list(design.stored))))
        command = Command(id, f"command{id}", f"command{id}", arguments, tuple(dict.fromkeys(steps)), result)
        return Edit(SAFE, replace(design, commands=(*design.commands, command)))

    def add_field(self, design, is_written=False):
        """Add a field or a column, which an existing command may write before it is in force."""
        where = self.rng.pick(("fields", "columns"))
        part, command = self._part(where[:-1]), self.rng.pick(design.commands)
        design = replace(design, **{where: (*getattr(design, where), part)})
        step = self._step(part.id, self.rng.pick(command.arguments))
        is_written = is_written or self.rng.happens(0.6)
        return Edit(SAFE, design.with_command(command, steps=(*command.steps, step)) if is_written else design)

    def add_argument(self, design, is_required=False):
        part, command = self._part("argument", is_required), self.rng.pick(design.commands)
        steps = (*command.steps, self._step(command.result, part))
        design = design.with_command(command, arguments=(*command.arguments, part), steps=steps)
        return Edit(UNDECLARED if is_required else SAFE, design, part.name)

    def add_colour(self, design):
        return Edit(SAFE, replace(design, colours=(*design.colours, f"colour{next(self._ids)}")))

    def declare_rename(self, design):
        part, put = self._pick(design, commands=True)
        return Edit(SAFE, put(replace(part, name=f"renamed{next(self._ids)}")))

    def refactor(self, design):
        """Reorder everything, rename the record, and write the bodies differently."""
        shuffle = self.rng.shuffle
        commands = [replace(each, arguments=tuple(shuffle(each.arguments))) for each in design.commands]
        parts = {name: tuple(shuffle(getattr(design, name))) for name in ("fields", "columns", "colours")}
        parts |= {"commands": tuple(shuffle(commands)), "row": f"Row{next(self._ids)}"}
        return Edit(SAFE, replace(design, **parts, is_verbose=not design.is_verbose))

    def raise_version(self, design):
        return design.version == design.oldest and Edit(SAFE, replace(design, version=design.version + 1))

    def widen(self, design):
        part, put = self._pick(design, commands=False)
        return part.type == "int" and Edit(SAFE, put(replace(part, type="int | None")))

    def change_default(self, design):
        part, put = self._pick(design, commands=False)
        return part.default is not None and Edit(SAFE, put(replace(part, default=part.default + 1)))

    # Other changes

    def drop(self, design):
        """Remove a part as the manual says: by naming it."""
        edit = self.remove(design)
        if not edit or edit.subject == "Colour":
            return None
        owners = {part.stored: f"{design.row}." for part in design.columns}
        owners |= {part.stored: f"{each.stored}." for each in design.commands for part in each.arguments}
        name = owners.get(edit.subject, "") + edit.subject
        return Edit(DECLARED, replace(edit.design, drops=(*design.drops, name)), edit.subject)

    def retire(self, design):
        """Remove a part as programs for 0.3 do: by raising `oldest`."""
        edit = design.oldest < design.version and self.remove(design)
        return edit and Edit(DECLARED, replace(edit.design, oldest=design.version), edit.subject)

    def remove(self, design):
        if self.rng.happens(0.2):
            return len(design.colours) > 1 and Edit(UNDECLARED, replace(design, colours=design.colours[1:]), "Colour")
        part, _ = self._pick(design, commands=True)
        if isinstance(part, Command):
            rest = tuple(each for each in design.commands if each != part)
            return rest and Edit(UNDECLARED, replace(design, commands=rest), part.stored)
        if part.default is None or any(part.id == each.result or each.arguments == (part,) for each in design.commands):
            return None

        def without(parts):
            return tuple(each for each in parts if each != part)

        commands = tuple(
            replace(
                each,
                arguments=without(each.arguments),
                steps=tuple(step for step in each.steps if part.id not in (step.target, step.argument)),
            )
            for each in design.commands
        )
        design = replace(design, fields=without(design.fields), columns=without(design.columns), commands=commands)
        return Edit(UNDECLARED, design, part.stored)

    def rename(self, design):
        name = f"renamed{next(self._ids)}"
        return self._replace(design, True, lambda part: replace(part, name=name, stored=name))

    def retype(self, design):
        """Make a string of a part of the first design. The bodies would fail with it, so it must be refused."""

        def change(part):
            return part.id in self._first_ids and replace(part, type="str", default="")

        return self._replace(design, False, change)

    def mistake(self, design, part):
        """Return the name and the result of an edit that gives a field or a column another name, or another type."""
        where = "fields" if part in design.fields else "columns"
        typo = f"typo{next(self._ids)}"
        changes = {"rename": {"name": typo, "stored": typo}, "retype": {"type": "str", "default": ""}}
        name = self.rng.pick(list(changes))

        def put(new):
            return replace(design, **{where: swapped(getattr(design, where), part, new)})

        return name, self._substitute(part, replace(part, **changes[name]), put)

    def require_argument(self, design):
        return self.add_argument(design, is_required=True)

    def rename_alarm(self, design):
        return Edit(BEHAVIOUR, replace(design, alarm=f"ring{next(self._ids)}"), "alarm|remind")

    def change_factor(self, design):
        command = self.rng.pick(design.commands)
        steps = [each for each in command.steps if each.target == command.result]
        if not steps:
            return None
        steps = swapped(command.steps, steps[0], replace(steps[0], factor=steps[0].factor + 100))
        return Edit(BEHAVIOUR, design.with_command(command, steps=steps), command.stored)

    def _replace(self, design, commands, change):
        """Put a part with another meaning in the place of one."""
        part, put = self._pick(design, commands)
        changed = part != design.first_column and change(part)
        return self._substitute(part, changed, put) if changed else None

    def _substitute(self, part, changed, put):
        id = next(self._ids)
        design = put(replace(changed, id=id))

        def moved(each):
            return id if each == part.id else each

        for each in design.commands:
            steps = tuple(Step(moved(step.target), moved(step.argument), step.factor) for step in each.steps)
            design = design.with_command(each, steps=steps, result=moved(each.result))
        return Edit(UNDECLARED, design, part.stored)

    def _pick(self, design, commands):
        """Return a random part, and a function that returns the design with another part in its place."""
        where = self.rng.pick(("fields", "columns", "arguments", "commands")[: 3 + commands])
        if where == "arguments":
            command = self.rng.pick(design.commands)
            old = self.rng.pick(command.arguments)
            return old, lambda new: design.with_command(command, arguments=swapped(command.arguments, old, new))
        old = self.rng.pick(getattr(design, where))
        return old, lambda new: replace(design, **{where: swapped(getattr(design, where), old, new)})

    def _part(self, prefix, is_required=False):
        id = next(self._ids)
        default = None if is_required else self.rng.between(0, 3)
        return Part(id, f"{prefix}{id}", f"{prefix}{id}", default, zero=default or 0)

    def _step(self, target, argument):
        return Step(target, argument.id, self.rng.between(1, 9))
