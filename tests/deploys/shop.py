"""The releases of a machine whose bodies and constants are edited, and whose `version` never rises.

Every command and alarm appends its effect to a trail, so that the last state shows what each of them did.
"""

from dataclasses import dataclass, replace
from functools import cached_property

SOURCE = """
from types import SimpleNamespace

from quorate import command, query
from quorate.transport_sim.workloads.vault import Vault
from quorate.typed.releases.names import Name

FEE = {pay}
settings = SimpleNamespace(surcharge={surcharge}, label={label!r})  # no name looks into an object

def bonus(number):
    return number * {ring}

class Shop(Vault):
    trail: list[tuple[str, int, int, int]]
    paid: int
    junk: int
{fields}
    def __init__(self):
        super().__init__()
        self.__quorate__.release.own = Name(type(self), settings.label)  # for the checkers, which have no settings

    @command
    def pay(self, number: int) -> int:
        self._record("pay", number, number * (FEE + settings.surcharge){padding})
        self.paid += number * (FEE + settings.surcharge)
        return self.paid

    @command
    def tip(self, number: int) -> None:
        self._record("tip", number, number * {tip})

    @command
    def remind(self, number: int) -> None:
        self._record("remind", number, 0)
        self.alarm(1 + number * 97 % {max_alarm_ms}, self.ring, number)

    def ring(self, number: int) -> None:
        self._record("ring", number, bonus(number))

    @command
    def audit(self, number: int) -> int:
        self._record("audit", number, 0)
        return sum(each[2] for each in self.trail)

    def _overreach(self):
        self.paid += 1
        self.trail[-1:] = [("void", 0, 0, 0)]

    def _record(self, method, number, value):
        self.trail.append((method, number, value, self.now_ms))
{writes}"""
QUERY = """
    @query
    def {name}(self) -> tuple[int, int, int, dict[str, int]]:
        return {view}, len(self.trail), sum(each[2] for each in self.trail), dict({counts})
"""
MIGRATE = """
    version = 2

    def migrate(self, before):
        if self.trail[-1][0] == "audit":
            raise ValueError("an audit is in progress")
"""
MAX_ALARM_MS = 900
EDITS = ("pay", "cached setting", "tip", "tip", "ring", "refactoring", "field", "changed query", "new query")


@dataclass(frozen=True)
class Release:
    """One release of the shop.

    Attributes:
        pay, tip, ring: the factors in these methods.
        surcharge: adds to the factor in `pay`. It is a cached setting, so only the label shows an edit.
        style: changes the bytecode, and nothing else.
        fields: added lists, to which every command and alarm appends the length of the trail.
        view: a constant that the queries return.
        migrates: whether it has a `migrate` that fails just after an audit. It must not reach all replicas.
    """

    number: int = 1
    pay: int = 1
    tip: int = 1
    ring: int = 1
    surcharge: int = 0
    label: str = ""
    style: int = 0
    fields: tuple[str, ...] = ()
    queries: tuple[str, ...] = ("report",)
    view: int = 1
    migrates: bool = False

    def __str__(self):
        return f"release {self.number}"

    @property
    def factors(self):
        return {"pay": self.pay + self.surcharge, "tip": self.tip, "ring": self.ring, "remind": 0, "audit": 0}

    @property
    def code(self):
        """All that makes it another release."""
        return replace(self, number=0)

    def edited(self, edit, number):
        """Return the release with this number, after one of the `EDITS`, a new label or a migration."""
        changes = {
            "cached setting": {"surcharge": number, "label": f"release {number}"},
            "label": {"label": f"release {number}"},
            "refactoring": {"style": number},
            "field": {"fields": (*self.fields, f"field{number}")},
            "migration": {"migrates": True},
            "changed query": {"view": number},
            "new query": {"queries": (*self.queries, f"report{number}")},
        }
        return replace(self, number=number, **changes.get(edit, {edit: number}))

    @cached_property
    def machine(self):
        source = SOURCE.format(
            **{name: getattr(self, name) for name in ("pay", "tip", "ring", "surcharge", "label")},
            padding=" + 0" * self.style,
            max_alarm_ms=MAX_ALARM_MS,
            fields="".join(f"    {name}: list[int]\n" for name in self.fields),
            writes="".join(f"        self.{name}.append(len(self.trail))\n" for name in self.fields),
        )
        counts = ", ".join(f"{name}=len(self.{name})" for name in self.fields)
        source += "".join(QUERY.format(name=name, view=self.view, counts=counts) for name in self.queries)
        source += MIGRATE if self.migrates else ""
        names = {"__name__": "shop"}
        exec(source, names)
        return names["Shop"]
