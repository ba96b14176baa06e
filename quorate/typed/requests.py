"""The request format for commands and queries, and how a machine parses it.

A request consists of the lowest version that the call needs, the call's name and argument names, and the values as a
msgpack list. So `claim("w1")` becomes `1 claim(worker,lease_ms)` and `["w1", 5000]`. Later machine versions may add and
reorder arguments.

A leading zero, as in `01 claim(…)`, means that the client can read answers in encoding 2.

A rejected request gets the same answer from every member, even from one whose class is newer than the active version.
"""

from __future__ import annotations

import inspect
from collections.abc import Collection, Iterable
from dataclasses import replace
from functools import cached_property
from typing import Any, NamedTuple

from quorate.actors.arguments import signature_of
from quorate.actors.errors import ResultNotKept
from quorate.raft.errors import PortableError

from .annotations import Kinds, annotations_of, check_default, check_unique, in_place, marks_of, since_of, stored_name
from .answers import RAISED, REFUSED, TOO_EARLY, UNDONE, UNFIT, UNKNOWN, WRONG_ARGUMENT, refusal_from
from .checks.arguments import ArgumentChecks, checks_of
from .declarations import Mark
from .encoding import REQUEST_2, VALUE_2, Encoding, Misfit, Unacceptable, UnknownValue
from .errors import CommandFailed, FailedHalfway, InvalidMachine, NeedsVersion, Refused, UnknownCommand, WrongArgument
from .failures import is_environmental
from .kinds import Kind
from .packing import SMALL_BYTES, Refusal, pack, pack_refusal, unpack, unpack_request, unpack_small

MAX_COMMAND_VALUES = 1 << 20
MAX_QUERY_VALUES = 1 << 17  # lower, because decoding time is the only limit on the query rate

_LEAN = replace(REQUEST_2, is_lean=True)

OTHER_CLASS = "but needs the same class as the members"  # in the error for a result that cannot be read
OWN_ARGUMENTS = frozenset(("timeout", "consistency"))  # reserved for the client's own use
MAX_SHAPES = 1000  # cached per machine
MAX_NAME_LENGTH = 100  # maximum length of an unknown argument name quoted in an answer
MAX_NAMES = 1000  # argument names; the rest of a longer list counts as one unknown name
MAX_NUMBER_LENGTH = 9  # digits in a version


class Parameter(NamedTuple):
    """An argument of a command or a query.

    Attributes:
        since: the version that added the argument.
        first_since: `since` for encoding 1, which only sees an outermost `Since`.
        keyword: the argument's name in Python; `name` is the one in requests.
    """

    name: str
    kind: Kind
    since: int
    is_required: bool
    default: Any
    first_since: int
    keyword: str


class Declared:
    """The signature of one command or query, with methods to encode its requests and decode its responses.

    Raises:
        InvalidMachine: the method cannot be called remotely.

    Attributes:
        place: the name `Class.method`, for error messages.
        stable_place: like `place`, but with the machine's `name`, which is the same in all its versions.
        call: calls the method on a machine, with all arguments positional.
    """

    def __init__(self, machine: Any, function: Any, mark: Mark, kinds: Kinds) -> None:
        self.name: str = function.__name__
        self.stored_name = mark.was or self.name
        self.doc: str = function.__doc__ or ""
        self.mark = mark
        self.machine_name = machine.__name__
        self.place = place = f"{machine.__name__}.{self.name}"
        self.stable_place = f"{machine.name}.{self.name}"
        self._machine = machine
        if inspect.iscoroutinefunction(function) or inspect.isgeneratorfunction(function):
            raise InvalidMachine(f"{place} is async or a generator; it must return its result directly")
        annotations = annotations_of(function, function.__module__)
        signature = signature_of(function)
        given = list(signature.parameters.values())[1:]
        self._signature = signature.replace(parameters=given)
        if "return" not in annotations:
            raise InvalidMachine(f"{place} has no return annotation; write -> None if it returns nothing")
        self.result = in_place(f"the result of {place}", lambda: kinds.of(annotations["return"]))
        self.parameters = parameters = [_parameter(place, each, annotations, kinds) for each in given]
        self._annotations = [annotations[each.name] for each in given]
        self._names = tuple(each.name for each in parameters)
        check_unique(place, list(self._names))
        self.pending: Collection[str] = ()
        self._types = tuple(enumerate(each.kind.types for each in parameters))
        self._by_place = sum(each.kind is not each.KEYWORD_ONLY for each in given)
        self.call = function if self._by_place == len(given) else self._calling_by_name(function)
        # Indexed by the number of positional arguments: the defaults of the remaining parameters, or None if any of
        # them is required.
        self._others = [
            None
            if any(each.is_required for each in parameters[count:])
            else [each.default for each in parameters[count:]]
            for count in range(self._by_place + 1)
        ]
        self._is_versioned = any(each.since > 1 or each.kind.is_versioned for each in parameters)
        self._head = self._head_for(mark.since, self._names)

    def check_defaults(self) -> None:
        """Raise `InvalidMachine` if a default does not match its annotation. Call after `Kinds.finish`."""
        for each in self.parameters:
            try:
                if not each.is_required:
                    each.kind.encode(each.default, REQUEST_2)
            except Misfit as misfit:
                raise InvalidMachine(f"{self.place}: the default of {misfit.describe(each.name)}") from None

    def _calling_by_name(self, function: Any) -> Any:
        names, by_place = [each.keyword for each in self.parameters[self._by_place :]], self._by_place

        def call(machine: Any, *args: Any) -> Any:
            return function(machine, *args[:by_place], **dict(zip(names, args[by_place:], strict=True)))

        return call

    def _head_for(self, needs: int, names: Iterable[str]) -> bytes:
        return head_of(needs, self.stored_name, names)

    @cached_property
    def checks(self) -> dict[int, ArgumentChecks]:
        """The declared checks of the arguments that have any, by position."""
        return {at: found for at, each in enumerate(self._annotations) if (found := checks_of(each))}

    # For callers

    def checked(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> tuple[tuple[Any, ...], dict[str, Any]]:
        """Run the declared checks, and return the arguments to encode. A validator may have replaced some.

        Raises:
            WrongArgument: an argument fails a check.
        """
        positional = list(args)
        named = dict(kwargs)
        for at, checks in self.checks.items():
            parameter = self.parameters[at]
            if at < min(len(args), self._by_place):
                positional[at] = self._validated(parameter, checks, args[at])
            elif parameter.keyword in kwargs:
                named[parameter.keyword] = self._validated(parameter, checks, kwargs[parameter.keyword])
        return tuple(positional), named

    def _validated(self, parameter: Parameter, checks: ArgumentChecks, value: Any) -> Any:
        try:
            parameter.kind.encode(value, REQUEST_2)  # the checks rely on the type, and on the limit of nesting
            return checks.validate(value)
        except Misfit as misfit:
            raise WrongArgument(f"{self.place}: {misfit.describe(parameter.keyword)}") from misfit.__cause__

    def encode(self, args: tuple[Any, ...], kwargs: dict[str, Any], encoding: Encoding = REQUEST_2) -> bytes:
        """Encode a request.

        Raises:
            WrongArgument: the arguments do not match the signature.
        """
        others = None if kwargs or len(args) > self._by_place else self._others[len(args)]
        values = self._bound(args, kwargs) if others is None else [*args, *others]
        for place, types in self._types:
            if type(values[place]) not in types:
                values = self._encoded(values, encoding)
                break
        head = self._head
        if self._is_versioned or encoding.is_lean:
            head, values = self._without_defaults(values, encoding)
        try:
            return head + pack(values)
        except UnicodeEncodeError as error:
            raise WrongArgument(f"{self.place}: a str cannot be encoded: {error.reason}") from None

    def older_form(self, args: tuple[Any, ...], kwargs: dict[str, Any], error: UnknownCommand | NeedsVersion) -> bytes:
        """Re-encode a rejected request, or raise `error` if that cannot help.

        Values that equal their defaults are left out, because they may not be in force yet.
        """
        if not (error.argument if isinstance(error, UnknownCommand) else error.needed == error.in_force):
            raise error
        request = self.encode(args, kwargs, _LEAN)
        if request == self.encode(args, kwargs):
            raise error
        return request

    def _bound(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> list[Any]:
        try:
            bound = self._signature.bind(*args, **kwargs).arguments
        except TypeError as error:
            raise WrongArgument(f"{self.place}: {error}") from None
        return [bound.get(each.keyword, each.default) for each in self.parameters]

    def _encoded(self, values: list[Any], encoding: Encoding) -> list[Any]:
        encoded = []
        for value, parameter in zip(values, self.parameters, strict=True):
            try:
                encoded.append(parameter.kind.encode(value, encoding))
            except Misfit as misfit:
                raise WrongArgument(f"{self.place}: {misfit.describe(parameter.keyword)}") from None
        return encoded

    def _without_defaults(self, values: list[Any], encoding: Encoding) -> tuple[bytes, list[Any]]:
        """Omit `Since` arguments that equal their default. Return the request's head and the remaining values."""
        sent = [
            (each, value)
            for each, value in zip(self.parameters, values, strict=True)
            if (each.is_required if encoding.is_lean else each.since == 1)
            or value != each.kind.encode(each.default, encoding)
        ]
        needs = max([self.mark.since, *[max(each.since, each.kind.needs(value, encoding)) for each, value in sent]])
        return self._head_for(needs, [each.name for each, _ in sent]), [value for _, value in sent]

    def answer(self, data: bytes) -> Any:
        """Decode a machine's answer.

        Raises:
            Refused: the machine rejected the request.
            CommandFailed: the command raised an exception.
            ResultNotKept: the command was applied, but its result does not match its annotation.
            NotAnswerable: a query's result does not match its annotation.
        """
        plain = unpack(data)
        if type(plain) is Refusal:
            raise error_of(plain, self.place, self.mark.is_command)
        if type(plain) in self.result.types:
            return plain
        try:
            return self.result.read(plain, VALUE_2)
        except UnknownValue as unknown:
            problem = f"this client does not know {unknown.value}"
        except Misfit as misfit:
            problem = f"this client cannot read it: {misfit.describe('the result')}"
        except Exception:  # each type raises its own kinds of exception
            problem = f"this client cannot read it: the result must be {self.result.text}"
        machine = self._machine
        raise without_result(
            self.mark.is_command,
            problem,
            f"the client has version {machine.version} of {machine.__name__}, {OTHER_CLASS}",
        )

    def answer_or_none(self, data: bytes | None) -> Any:
        """Like `answer`, but pass None through; it means that a wait timed out."""
        return None if data is None else self.answer(data)


def head_of(needs: int, name: str, arguments: Iterable[str]) -> bytes:
    """Return the part of a request that precedes the values."""
    return f"0{needs} {name}({','.join(arguments)})".encode()


def error_of(refusal: Refusal, place: str, is_command: bool) -> Exception:
    """Return the error that the caller of a command or query gets instead of a result."""
    details = refusal.details
    if refusal.code == REFUSED:
        return refusal_from(*details)
    if refusal.code == WRONG_ARGUMENT:
        return WrongArgument(f"{place}: {details[0]}")
    if refusal.code == TOO_EARLY:
        return NeedsVersion(place, *details)
    if refusal.code == UNFIT and UNDONE in details[1:]:
        return CommandFailed(place, details[0].rstrip())
    if refusal.code == UNFIT and RAISED in details[1:]:
        return FailedHalfway(place)
    if refusal.code == UNFIT:
        return without_result(is_command, details[0], "correct the annotation of the result, or the method")
    return UnknownCommand(place, *details)


def without_result(is_command: bool, problem: str, advice: str) -> Exception:
    """Return the error for a call that ran, but whose result cannot be returned."""
    if is_command:
        return ResultNotKept(problem, advice)
    from quorate.transport_zmq.errors import NotAnswerable

    return NotAnswerable(f"{problem}; {advice}")


class Rejected(PortableError):
    """A request was rejected before it ran.

    Attributes:
        code: one of the codes in `answers`.
        answer: the encoded answer.
    """

    def __init__(self, code: str, *details: Any) -> None:
        super().__init__(code)
        self.code = code
        self.answer = pack_refusal(code, *details)


class Shape:
    """A cached plan for decoding requests with a given list of argument names.

    Attributes:
        declared: the command or query that is called.
        since: the lowest version that the request and its arguments need.
        places: for each argument, its position among the declared parameters.
        types: for each argument, its position and the types that need no conversion.
        is_usual: whether the request has all arguments, in declared order.
        is_first: whether the client reads only answers in encoding 1.
    """

    def __init__(self, declared: Declared, names: list[str], needs: int, is_first: bool) -> None:
        self.declared = declared
        self.is_first = is_first
        places = {each.name: place for place, each in enumerate(declared.parameters)}
        self.places = [places[name] for name in names]
        self._parameters = [declared.parameters[place] for place in self.places]
        self._others = [(place, each) for place, each in enumerate(declared.parameters) if each.name not in names]
        self.since = max([needs, declared.mark.since, *[each.since for each in self._parameters]])
        self.types = tuple(enumerate(each.kind.types for each in self._parameters))
        self.is_usual = self.places == list(range(len(places)))

    def read(self, values: list[Any], version: int, encoding: Encoding) -> list[Any]:
        """Convert the values of a request.

        Raises:
            Rejected: a value does not match its annotation.
        """
        return [
            self._read(parameter, plain, version, encoding)
            for parameter, plain in zip(self._parameters, values, strict=True)
        ]

    def arrange(self, values: list[Any]) -> list[Any]:
        """Return a request's arguments in declared order, with defaults for the missing ones."""
        given = dict(zip(self.places, values, strict=True))
        # Copy mutable defaults, or several commands would store the same object in the state.
        others = {place: parameter.kind.copy(parameter.default) for place, parameter in self._others}
        return [value for _, value in sorted((given | others).items())]

    def _read(self, parameter: Parameter, plain: Any, version: int, encoding: Encoding) -> Any:
        kind = parameter.kind
        try:
            value = kind.read(plain, encoding)
        except Unacceptable as problem:
            raise Rejected(REFUSED, Refused.__name__, problem.describe(parameter.name)) from None
        except Exception as error:  # each type raises its own exceptions, and none may stop a member
            if is_environmental(error) and not encoding.is_first:
                raise
            raise Rejected(UNKNOWN, parameter.name) from None
        if kind.is_versioned and kind.needs(plain, encoding) > version:
            raise Rejected(UNKNOWN, parameter.name)
        return value


class Requests:
    """Parses the requests for a machine's commands, or for its queries."""

    def __init__(self, declared: Iterable[Declared], are_commands: bool) -> None:
        self.are_commands = are_commands
        self.max_values = MAX_COMMAND_VALUES if are_commands else MAX_QUERY_VALUES
        self.declared = {each.stored_name.encode(): each for each in declared}
        self._shapes: dict[bytes, Shape] = {}  # by the request's head, up to the closing parenthesis

    def parse(self, request: bytes, version: int, encoding: Encoding) -> tuple[Shape, list[Any]]:
        """Parse untrusted bytes under the active `version`; return the shape and the positional arguments.

        This runs for every command on every member, so it avoids function calls.

        Raises:
            Rejected: the request is invalid.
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
            raise Rejected(REFUSED, Refused.__name__, problem.describe("the request")) from None
        except ValueError, TypeError:
            raise Rejected(UNKNOWN, "") from None
        if type(values) is not list or len(values) != len(shape.types):
            raise Rejected(UNKNOWN, "")
        for place, types in shape.types:
            if type(values[place]) not in types:
                values = shape.read(values, version, encoding)
                break
        return shape, values if shape.is_usual else shape.arrange(values)

    def name(self, request: bytes) -> str | None:
        """Return the name of the command or query that a request calls; None if it is unknown."""
        declared = self.declared.get(request.partition(b"(")[0].partition(b" ")[2])
        return None if declared is None else declared.name

    def shown(self, request: bytes) -> str | None:
        """Format a request as a Python call; None if it is malformed."""
        name = self.name(request)
        head, _, body = request.partition(b")")
        names = head.partition(b"(")[2].decode(errors="replace")
        try:
            pairs = zip(names.split(",") if names else (), unpack_request(body, self.max_values), strict=True)
            return None if name is None else f"{name}({', '.join([f'{each}={value!r}' for each, value in pairs])})"
        except ValueError, TypeError, RecursionError, Unacceptable:
            return None

    def answered(self, request: bytes, answer: bytes) -> Any:
        """Return the result or error that the caller of a request receives."""
        name = request.partition(b"(")[0].partition(b" ")[2]
        declared = self.declared.get(name)
        if declared is None:
            return UnknownCommand(name.decode(errors="replace"), "")
        try:
            return declared.answer(answer)
        except (Refused, ResultNotKept, CommandFailed) as error:
            return error

    def _shape(self, head: bytes, version: int, encoding: Encoding) -> Shape:
        """Parse the head of a request.

        Raises:
            Rejected: the request needs a later version, or the active version has no such command or query.
        """
        call, _, listed = head.partition(b"(")
        number, _, name = call.partition(b" ")
        if not number.isdigit() or len(number) > MAX_NUMBER_LENGTH:
            raise Rejected(UNKNOWN, "")
        needs = int(number)
        if needs > version:  # check this first: it is the only check that an older class can make
            raise Rejected(TOO_EARLY, needs, version)
        declared = self.declared.get(name)
        if declared is None or declared.mark.since > version:
            raise Rejected(UNKNOWN, "")
        names = [each.decode(errors="replace") for each in listed.split(b",", MAX_NAMES)] if listed else []
        known = {each.name: each for each in declared.parameters if each.name not in declared.pending}
        for each in names:
            if each not in known or (known[each].first_since if encoding.is_first else known[each].since) > version:
                raise Rejected(UNKNOWN, each[:MAX_NAME_LENGTH])
        missing = sorted(each.name for each in declared.parameters if each.is_required and each.name not in names)
        if missing or len(set(names)) < len(names):
            raise Rejected(UNKNOWN, missing[0] if missing else "")
        shape = Shape(declared, names, needs, is_first=not number.startswith(b"0"))
        if len(self._shapes) < MAX_SHAPES:
            self._shapes[head] = shape
        return shape


def _parameter(place: str, each: inspect.Parameter, annotations: dict[str, Any], kinds: Kinds) -> Parameter:
    name = each.name
    if each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD):
        raise InvalidMachine(f"{place} takes variadic arguments; declare each argument, or take a list")
    if name not in annotations:
        raise InvalidMachine(f"{place}: the argument {name} has no type; write {name}: str, for example")
    if name in OWN_ARGUMENTS:
        raise InvalidMachine(f"{place}: the argument name {name} is reserved for the client; rename it")
    kind = in_place(f"{place}: {name}", lambda: kinds.of(annotations[name]))
    since = since_of(annotations[name])
    is_required = each.default is each.empty
    check_default(f"{place}: {name}", since, not is_required)
    first_since = since if marks_of(annotations[name]) else 1
    default = None if is_required else each.default
    return Parameter(stored_name(annotations[name], name), kind, since, is_required, default, first_since, name)
