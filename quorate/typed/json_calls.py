"""Calls a typed machine with JSON arguments and results, from the description that its members give.

The client must have been created with `machine=AnyMachine`.
"""

from __future__ import annotations

from contextlib import suppress
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any, cast

from quorate.actors.client.deadline import Deadline
from quorate.raft.driver.requests import LINEARIZABLE, STALE
from quorate.transport_zmq.errors import WrongMachine

from .answers import REFUSED, REJECTED_BY_STORE
from .checks.on_member import CHECK, check_query, request_in
from .description import DESCRIBE, FORMAT
from .encoding import Misfit, UnknownValue
from .errors import NeedsVersion, Refused, UnknownCommand, WrongArgument
from .json_values import JsonTypes
from .packing import Refusal, pack, unpack, unpacker
from .requests import error_of, head_of, without_result

if TYPE_CHECKING:
    from quorate.client.connections.remote import RemoteLinks
    from quorate.client.core import Core
    from quorate.client.store.calls import AsyncKeyValueCalls

WRONG_TYPE = "the result does not have the described type"

_NOT_TYPED = "the cluster runs {}, which is not a typed machine, so it has no commands or queries to call"
_TOO_NEW = "the members describe {} in a later format; upgrade this client"
_UNVALIDATED = (
    "{} cannot be called with JSON yet: members of release 0.4 skip the validation of {}, and with stop_on_error=True "
    "a bad value could stop every member; upgrade the members, or use a Python client"
)


class DescribedMachine:
    """A typed machine, as its description shows it.

    Attributes:
        version: the active version, which is the one described.
        calls: the description of each command and query, by name.
    """

    def __init__(self, description: dict[str, Any]) -> None:
        if description["format"] != FORMAT:
            raise _not_described(_TOO_NEW, description["name"])
        self.name: str = description["name"]
        self.doc: str = description["doc"]
        self.version: int = description["version"]
        self.calls: dict[str, dict[str, Any]] = description["calls"]
        self.types = JsonTypes(description["records"])
        self._stops_on_error: bool = description["stops_on_error"]
        self._newest: int = description["newest"]

    def find(self, name: str) -> dict[str, Any]:
        """Return the description of a command or query, or raise `UnknownCommand`."""
        if name in self.calls:
            return self.calls[name]
        problem = f"{self.name} has no command or query {name[:100]!r}"
        if self._newest > self.version:
            problem += f" in version {self.version}; version {self._newest} takes effect once every member runs it"
        near = get_close_matches(name[:100], self.calls, n=1)
        raise UnknownCommand.received(problem + (f"; did you mean {near[0]!r}?" if near else ""), {"argument": ""})

    def request(self, name: str, arguments: Any) -> bytes:
        """Encode a call, given a JSON object of arguments. If a member must check it first, return the query for that.

        Raises:
            UnknownCommand, WrongArgument: the name or the arguments are wrong.
            Refused: the command relies on validators that the members cannot run, and an exception would stop them.
        """
        call = self.find(name)
        if "needs_class" not in call:  # the description is from release 0.4
            self._allow_unchecked(name)
        declared = call["arguments"]
        try:
            values = self.types.read_fields(declared, arguments)
            names = [each["name"] for each in declared]
            request = head_of(self.version, name, names) + pack([values[each] for each in names])
            return check_query(arguments, request) if call.get("needs_class") else request
        except Misfit as misfit:
            problem = misfit.describe("").removeprefix(".") if misfit.where else misfit.describe("the call")
        except UnicodeEncodeError:
            problem = "a string is not valid Unicode"
        except RecursionError, ValueError:  # msgpack has a nesting limit too
            problem = "the arguments are nested too deeply"
        raise WrongArgument(f"{self.name}.{name}: {problem}")

    def checked(self, name: str, query: bytes, answer: bytes) -> bytes:
        """Return the request to send, given a member's answer to `CHECK`; or raise `WrongArgument` or a `Refused`."""
        match unpack(answer):
            case [bytes(request)]:
                return request
            case [Refusal() as refusal]:
                raise error_of(refusal, f"{self.name}.{name}", is_command=False)
        self._allow_unchecked(name)  # the member runs release 0.4
        return request_in(query)

    def _allow_unchecked(self, name: str) -> None:
        call = self.calls[name]
        if call["is_command"] and call["validated"] and self._stops_on_error:
            raise Refused(_UNVALIDATED.format(f"{self.name}.{name}", " and ".join(call["validated"])))

    def result(self, name: str, answer: bytes) -> Any:
        """Convert the answer to a call to JSON.

        Raises the errors of `Declared.answer`, except that a machine's own subclass of `Refused` arrives as `Refused`;
        `error_name` returns its name.
        """
        call = self.calls[name]
        if answer[:2] == REJECTED_BY_STORE:
            raise NeedsVersion(f"{self.name}.{name}", 1, 1)
        try:
            plain = unpack(answer)
            if type(plain) is not Refusal:
                return self.types.write(call["result"], plain)
        except UnknownValue as unknown:
            problem, advice = unknown.describe("the result"), "the machine was upgraded during the call"
        except Misfit as misfit:
            problem, advice = misfit.describe("the result"), "use a Python client for this call"
        except ArithmeticError, AttributeError, LookupError, TypeError, ValueError:
            problem, advice = WRONG_TYPE, "check that all members run the same class"
        else:
            if plain.code == REFUSED:
                raise Refused.received(plain.details[1], {"class_name": plain.details[0]})
            raise error_of(plain, f"{self.name}.{name}", call["is_command"])
        raise without_result(call["is_command"], problem, advice)

    async def send(
        self, client: AsyncKeyValueCalls, name: str, request: bytes, timeout: float, consistency: str
    ) -> Any:
        """Send the output of `request`, and return the result as JSON. `consistency` applies only to reads."""
        if request.startswith(CHECK):
            deadline = Deadline(timeout)
            request = self.checked(name, request, await _read(client, request, timeout, consistency))
            timeout = deadline.left_s
        if self.calls[name]["is_command"]:
            return self.result(name, await client.propose(request, timeout))
        return self.result(name, await _read(client, request, timeout, consistency))


async def _read(client: AsyncKeyValueCalls, query: bytes, timeout: float, consistency: str) -> Any:
    if consistency == STALE:
        return (await client.read_stale(query, timeout)).value
    return await client.read(query, timeout, consistency=consistency)


def error_name(error: Exception) -> str:
    """Return the name of an error's class; for a refusal, that of the class that the machine raised."""
    return getattr(error, "class_name", type(error).__name__)


async def describe(client: AsyncKeyValueCalls, timeout: float, is_stale: bool = False) -> DescribedMachine:
    """Ask the cluster to describe its machine.

    The read is linearizable unless `is_stale`, because a member that is catching up still has an earlier version.

    Raises:
        WrongMachine: the machine is not typed.
        Unavailable: no member answered in time.
    """
    return await client._dispatcher.call(
        lambda core, deadline: _describe(cast("Core[RemoteLinks]", core), deadline, is_stale), timeout, is_read=True
    )


async def _describe(core: Core[RemoteLinks], deadline: Deadline, is_stale: bool) -> DescribedMachine:
    about = await core.links.about(deadline)
    if about.is_typed:
        answer = await core.read(DESCRIBE, deadline, STALE if is_stale else LINEARIZABLE)
        with suppress(LookupError, TypeError, ValueError):  # from a member that has yet to add the machine
            return DescribedMachine(next(unpacker([answer.value if is_stale else answer]), {}))
    raise _not_described(_NOT_TYPED, about.machine)


def _not_described(message: str, machine: str | None) -> Exception:
    return WrongMachine.received(message.format(machine), {"machine": machine})
