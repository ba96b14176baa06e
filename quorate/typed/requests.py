"""Requests: how the call of a command or a query travels, and what a machine makes of it.

A request is the least version that the call needs, the call as in source code, but without values, and these as a list
in msgpack. So `claim("w1")` is `1 claim(worker,lease_ms)` and `["w1", 5000]`. Later versions of the machine may reorder
the arguments, and add some.

A leading zero, as in `01 claim(…)`, says that the client reads answers in encoding 2. Members of e54d83b ignore it.

What is refused gets the same answer from each member, whatever its program knows beyond the version in force.
"""

from __future__ import annotations

import inspect
from collections.abc import Iterable
from dataclasses import replace
from typing import Any, NamedTuple

from actors.errors import ResultNotKept
from actors.log import logger
from raft.errors import PortableError

from .annotations import Kinds, annotations_of, check_default, in_place, marks_of, since_of
from .answers import RAISED, REFUSED, TOO_EARLY, UNFIT, UNKNOWN, refusal_from
from .declarations import Mark
from .encoding import REQUEST_2, VALUE_2, Encoding, Misfit, Unacceptable, UnknownValue
from .errors import CommandFailed, InvalidMachine, NeedsVersion, Refused, UnknownCommand, WrongArgument
from .failures import is_environmental
from .kinds import Kind
from .packing import SMALL_BYTES, Refusal, pack, pack_refusal, unpack, unpack_request, unpack_small

MAX_COMMAND_VALUES = 1 << 20
MAX_QUERY_VALUES = 1 << 17  # fewer, because nothing but decoding limits the rate of queries

_WITHOUT_ZONES = replace(REQUEST_2, has_zones=False)

OWN_ARGUMENTS = frozenset(("timeout", "consistency"))  # of every call of a client
MOST_SHAPES = 1000  # that a machine remembers
LONGEST_NAME = 100  # of an unknown argument, in an answer
MAX_NAMES = 1000  # of arguments; the rest of a longer list counts as one unknown name
LONGEST_NUMBER = 9  # of a version, in digits


class Parameter(NamedTuple):
    """An argument of a command or a query.

    Attributes:
        name: its name.
        kind: of its values.
        since: the version with which it came.
        is_required: whether it has no default.
        default: its default.
        first_since: the same as `since` for encoding 1, which sees `Since` only outermost in an annotation.
    """

    name: str
    kind: Kind
    since: int
    is_required: bool
    default: Any
    first_since: int


class Declared:
    """A command or a query of a machine.

    Args:
        machine: the class of the machine.
        function: the method.
        mark: its mark.
        kinds: makes the kinds of the arguments and the result.

    Raises:
        InvalidMachine: it cannot be called from outside.

    Attributes:
        name: its name.
        mark: see above.
        place: the names of machine and command.
        stable_place: the same with the machine's `name`, which all its versions share.
        call: calls the method of a machine, with all arguments by place.
        parameters: its arguments, in order.
        result: the kind of the result.
    """

    def __init__(self, machine: Any, function: Any, mark: Mark, kinds: Kinds) -> None:
        self.name: str = function.__name__
        self.mark = mark
        self.place = place = f"{machine.__name__}.{self.name}"
        self.stable_place = f"{machine.name}.{self.name}"
        self._machine = machine
        self._has_warned = False
        if inspect.iscoroutinefunction(function) or inspect.isgeneratorfunction(function):
            raise InvalidMachine(f"{place} is async or a generator; it must return its result directly")
        annotations = annotations_of(function, function.__module__)
        signature = inspect.signature(function)
        given = list(signature.parameters.values())[1:]
        self._signature = signature.replace(parameters=given)
        if "return" not in annotations:
            raise InvalidMachine(f"{place} has no return annotation; write -> None if it returns nothing")
        self.result = in_place(f"the result of {place}", lambda: kinds.of(annotations["return"]))
        self.parameters = parameters = [_parameter(place, each, annotations, kinds) for each in given]
        self._names = tuple(each.name for each in parameters)
        self._types = tuple(each.kind.types for each in parameters)
        self._by_place = sum(each.kind is not each.KEYWORD_ONLY for each in given)
        self.call = function if self._by_place == len(given) else self._calling_by_name(function)
        # For each number of arguments that are given by place: the defaults of the others; None if some have none.
        self._others = [
            None
            if any(each.is_required for each in parameters[count:])
            else [each.default for each in parameters[count:]]
            for count in range(self._by_place + 1)
        ]
        self._is_dated = any(each.since > 1 or each.kind.is_dated for each in parameters)
        self._head = self._head_for(mark.since, self._names)

    def check_defaults(self) -> None:
        """Raise `InvalidMachine` if a default does not fit its annotation. The kinds must be finished."""
        for each in self.parameters:
            try:
                if not each.is_required:
                    each.kind.encode(each.default, REQUEST_2)
            except Misfit as misfit:
                raise InvalidMachine(f"{self.place}: the default of {misfit.told(each.name)}") from None

    def _calling_by_name(self, function: Any) -> Any:
        names, by_place = self._names[self._by_place :], self._by_place

        def call(machine: Any, *args: Any) -> Any:
            return function(machine, *args[:by_place], **dict(zip(names, args[by_place:], strict=True)))

        return call

    def _head_for(self, needs: int, names: Iterable[str]) -> bytes:
        return f"0{needs} {self.name}({','.join(names)})".encode()

    # For callers

    def encode(self, args: tuple[Any, ...], kwargs: dict[str, Any], encoding: Encoding = REQUEST_2) -> bytes:
        """Return a request.

        Raises:
            WrongArgument: the arguments do not fit.
        """
        others = None if kwargs or len(args) > self._by_place else self._others[len(args)]
        values = self._bound(args, kwargs) if others is None else [*args, *others]
        for place, types in enumerate(self._types):  # a loop over both at once would be slower
            if type(values[place]) not in types:
                values = self._encoded(values, encoding)
                break
        head = self._head
        if self._is_dated:
            head, values = self._without_defaults(values, encoding)
        try:
            return head + pack(values)
        except UnicodeEncodeError as error:
            raise WrongArgument(f"{self.place}: a str cannot be encoded: {error.reason}") from None

    def without_zones(self, args: tuple[Any, ...], kwargs: dict[str, Any], error: UnknownCommand) -> bytes:
        """Return the request to send after members have rejected the first: below encoding 2 they take only offsets.

        Raises:
            UnknownCommand: the request has no time zone, so that is not the reason.
        """
        request = self.encode(args, kwargs, _WITHOUT_ZONES)
        if not error.argument or request == self.encode(args, kwargs):
            raise error
        if not self._has_warned:
            self._has_warned = True
            logger.warning(
                "{} sends {} with its UTC offset instead of its time zone; zones need feature level 5, which the "
                "cluster reaches when every member runs this release",
                self.place,
                error.argument,
            )
        return request

    def _bound(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> list[Any]:
        """Return the value of each parameter."""
        try:
            bound = self._signature.bind(*args, **kwargs).arguments
        except TypeError as error:
            raise WrongArgument(f"{self.place}: {error}") from None
        return [bound.get(each.name, each.default) for each in self.parameters]

    def _encoded(self, values: list[Any], encoding: Encoding) -> list[Any]:
        encoded = []
        for value, parameter in zip(values, self.parameters, strict=True):
            try:
                encoded.append(parameter.kind.encode(value, encoding))
            except Misfit as misfit:
                raise WrongArgument(f"{self.place}: {misfit.told(parameter.name)}") from None
        return encoded

    def _without_defaults(self, values: list[Any], encoding: Encoding) -> tuple[bytes, list[Any]]:
        """Leave out later arguments that have their default. Return the head of the request, and the rest."""
        sent = [
            (each, value)
            for each, value in zip(self.parameters, values, strict=True)
            if each.since == 1 or value != each.kind.encode(each.default, encoding)
        ]
        needs = max([self.mark.since, *[max(each.since, each.kind.needs(value, encoding)) for each, value in sent]])
        return self._head_for(needs, [each.name for each, _ in sent]), [value for _, value in sent]

    def answer(self, data: bytes) -> Any:
        """Return the result that a machine has sent.

        Raises:
            Refused: the machine has refused the request.
            CommandFailed: the command has raised an exception.
            ResultNotKept: the command was applied, but its result does not fit its annotation.
            NotAnswerable: the same for a query.
        """
        plain = unpack(data)
        if type(plain) is Refusal:
            raise self._error(plain)
        if type(plain) in self.result.types:
            return plain
        try:
            return self.result.read(plain, VALUE_2)
        except UnknownValue as unknown:
            problem = f"this client does not know {unknown.value}"
        except Misfit as misfit:
            problem = f"this client cannot read it: {misfit.told('the result')}"
        except Exception:  # each type has its own errors
            problem = f"this client cannot read it: the result must be {self.result.text}"
        machine = self._machine
        raise self._without_result(
            problem, f"it has version {machine.version} of {machine.__name__}, and needs the class that the members run"
        )

    def answer_or_none(self, data: bytes | None) -> Any:
        """Return the same, and None if there was no answer in time."""
        return None if data is None else self.answer(data)

    def _error(self, refusal: Refusal) -> Exception:
        details = refusal.details
        if refusal.code == REFUSED:
            return refusal_from(*details)
        if refusal.code == TOO_EARLY:
            return NeedsVersion(self.place, *details)
        if refusal.code == UNFIT and RAISED in details[1:]:
            return CommandFailed(self.place)
        if refusal.code == UNFIT:
            return self._without_result(details[0], "correct the annotation of the result, or the method")
        return UnknownCommand(self.place, *details)

    def _without_result(self, problem: str, advice: str) -> Exception:
        if self.mark.is_command:
            return ResultNotKept(problem, advice)
        from transport_zmq.errors import NotAnswerable

        return NotAnswerable(f"{problem}; {advice}")


class Rejected(PortableError):
    """A request is refused before it is carried out.

    Attributes:
        code: why.
        answer: the encoded answer.
    """

    def __init__(self, code: str, *details: Any) -> None:
        super().__init__(code)
        self.code = code
        self.answer = pack_refusal(code, *details)


class Shape:
    """What to do with requests that name certain arguments.

    Attributes:
        declared: what they call.
        since: the version that they need, by what they say and by the arguments.
        types: for each of them, the types of values that can be used as they are.
        is_usual: whether they are all arguments, in order.
        is_first: whether the client reads only answers in encoding 1.
    """

    def __init__(self, declared: Declared, names: list[str], needs: int, is_first: bool) -> None:
        self.declared = declared
        self.is_first = is_first
        places = {each.name: place for place, each in enumerate(declared.parameters)}
        self._places = [places[name] for name in names]
        self._parameters = [declared.parameters[place] for place in self._places]
        self._others = [(place, each) for place, each in enumerate(declared.parameters) if each.name not in names]
        self.since = max([needs, declared.mark.since, *[each.since for each in self._parameters]])
        self.types = tuple(each.kind.types for each in self._parameters)
        self.is_usual = self._places == list(range(len(places)))

    def read(self, values: list[Any], version: int, encoding: Encoding) -> list[Any]:
        """Convert the values of a request.

        Raises:
            Rejected: one does not fit.
        """
        return [
            self._read(parameter, plain, version, encoding)
            for parameter, plain in zip(self._parameters, values, strict=True)
        ]

    def arrange(self, values: list[Any]) -> list[Any]:
        """Return all arguments in order."""
        given = dict(zip(self._places, values, strict=True))
        # A default that can change must be a new one for each command, or the state would share it.
        others = {place: parameter.kind.copy(parameter.default) for place, parameter in self._others}
        return [value for _, value in sorted((given | others).items())]

    def _read(self, parameter: Parameter, plain: Any, version: int, encoding: Encoding) -> Any:
        kind = parameter.kind
        try:
            value = kind.read(plain, encoding)
        except Unacceptable as problem:
            raise Rejected(REFUSED, Refused.__name__, problem.told(parameter.name)) from None
        except Exception as error:  # each type has its own errors, and none may stop a member
            if is_environmental(error) and not encoding.is_first:
                raise
            raise Rejected(UNKNOWN, parameter.name) from None
        if kind.is_dated and kind.needs(plain, encoding) > version:
            raise Rejected(UNKNOWN, parameter.name)
        return value


class Requests:
    """Understands the requests for some commands or queries.

    Args:
        declared: which ones.
        are_commands: whether they are commands.
    """

    def __init__(self, declared: Iterable[Declared], are_commands: bool) -> None:
        self.are_commands = are_commands
        self.max_values = MAX_COMMAND_VALUES if are_commands else MAX_QUERY_VALUES
        self._declared = {each.name.encode(): each for each in declared}
        self._shapes: dict[bytes, Shape] = {}  # by the part of a request before the bracket that closes

    def parse(self, request: bytes, version: int, encoding: Encoding) -> tuple[Shape, list[Any]]:
        """Return what a request calls, and all arguments by place.

        This is done for every command at every member, so it avoids calls.

        Args:
            request: any bytes.
            version: the version in force.
            encoding: that of the arguments.

        Raises:
            Rejected: it cannot be carried out.
        """
        head, _, body = request.partition(b")")
        shape = self._shapes.get(head)
        if shape is None or shape.since > version:
            shape = self._shape(head, version, encoding)
        try:
            if encoding.is_first:
                values = unpack(body)
            else:
                values = unpack_small(body) if len(body) <= SMALL_BYTES else unpack_request(body, self.max_values)
        except Unacceptable as problem:
            raise Rejected(REFUSED, Refused.__name__, problem.told("the request")) from None
        except (ValueError, TypeError):
            raise Rejected(UNKNOWN, "") from None
        if type(values) is not list or len(values) != len(shape.types):
            raise Rejected(UNKNOWN, "")
        for place, types in enumerate(shape.types):
            if type(values[place]) not in types:
                values = shape.read(values, version, encoding)
                break
        return shape, values if shape.is_usual else shape.arrange(values)

    def name(self, request: bytes) -> str | None:
        """Return the name of what a request calls; None if it is unknown."""
        declared = self._declared.get(request.partition(b"(")[0].partition(b" ")[2])
        return None if declared is None else declared.name

    def shown(self, request: bytes) -> str | None:
        """Return a request as in source code; None if it is none."""
        name = self.name(request)
        head, _, body = request.partition(b")")
        names = head.partition(b"(")[2].decode(errors="replace")
        try:
            pairs = zip(names.split(",") if names else (), unpack_request(body, self.max_values), strict=True)
            return None if name is None else f"{name}({', '.join([f'{each}={value!r}' for each, value in pairs])})"
        except (ValueError, TypeError, RecursionError, Unacceptable):
            return None

    def answered(self, request: bytes, answer: bytes) -> Any:
        """Return what the caller of a request gets: the result, or the error."""
        name = request.partition(b"(")[0].partition(b" ")[2]
        declared = self._declared.get(name)
        if declared is None:
            return UnknownCommand(name.decode(errors="replace"), "")
        try:
            return declared.answer(answer)
        except (Refused, ResultNotKept, CommandFailed) as error:
            return error

    def _shape(self, head: bytes, version: int, encoding: Encoding) -> Shape:
        """Understand the head of a request.

        Raises:
            Rejected: it needs a later version, or nothing in this one is called so.
        """
        call, _, listed = head.partition(b"(")
        number, _, name = call.partition(b" ")
        if not number.isdigit() or len(number) > LONGEST_NUMBER:
            raise Rejected(UNKNOWN, "")
        needs = int(number)
        if needs > version:  # first of all, since older programs know nothing else about it
            raise Rejected(TOO_EARLY, needs, version)
        declared = self._declared.get(name)
        if declared is None or declared.mark.since > version:
            raise Rejected(UNKNOWN, "")
        names = [each.decode(errors="replace") for each in listed.split(b",", MAX_NAMES)] if listed else []
        known = {each.name: each for each in declared.parameters}
        for each in names:
            if each not in known or (known[each].first_since if encoding.is_first else known[each].since) > version:
                raise Rejected(UNKNOWN, each[:LONGEST_NAME])
        missing = sorted(each.name for each in declared.parameters if each.is_required and each.name not in names)
        if missing or len(set(names)) < len(names):
            raise Rejected(UNKNOWN, missing[0] if missing else "")
        shape = Shape(declared, names, needs, is_first=not number.startswith(b"0"))
        if len(self._shapes) < MOST_SHAPES:
            self._shapes[head] = shape
        return shape


def _parameter(place: str, each: inspect.Parameter, annotations: dict[str, Any], kinds: Kinds) -> Parameter:
    name = each.name
    if each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD):
        raise InvalidMachine(f"{place} takes any number of arguments; name each, or take a list")
    if name not in annotations:
        raise InvalidMachine(f"{place}: the argument {name} has no type; write {name}: str, for example")
    if name in OWN_ARGUMENTS:
        raise InvalidMachine(f"{place}: the argument name {name} is reserved for the client; rename it")
    kind = in_place(f"{place}: {name}", lambda: kinds.of(annotations[name]))
    since = since_of(annotations[name])
    is_required = each.default is each.empty
    check_default(f"{place}: {name}", since, not is_required)
    first_since = since if marks_of(annotations[name]) else 1
    return Parameter(name, kind, since, is_required, None if is_required else each.default, first_since)
