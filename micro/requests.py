"""The messages that a link carries besides the core's: a command forwarded to the leader, and the response."""


class Request:
    """Asks the leader to propose a command for the sender.

    Attributes:
        number: chosen by the sender, and echoed in the response.
        term: the term in which the sender believes that the receiver leads. A leader that has restarted, and so
            forgotten which requests it has seen, has a different term.
    """

    FIELDS = ("sender", "number", "command", "term")
    incarnation = 0
    cluster = 0

    def __init__(self, sender: str, number: int, command: bytes, term: int = 0) -> None:
        self.sender = sender
        self.number = number
        self.command = command
        self.term = term


class Response:
    """The response to a `Request`.

    Attributes:
        error: None if the command was applied.
        result: the state machine's result, or details of the error: None, bool, non-negative int, str or bytes.
    """

    FIELDS = ("sender", "number", "error", "result")
    incarnation = 0
    cluster = 0

    def __init__(self, sender: str, number: int, error: "str | None", result: "int | str | bytes | None") -> None:
        self.sender = sender
        self.number = number
        self.error = error
        self.result = result
