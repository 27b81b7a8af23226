"""The error of a step that did not go as the test requires."""


class Failure(Exception):
    """A command or a request failed, a wait ran out, or a check did not hold."""


def require(holds: object, complaint: str) -> None:
    if not holds:
        raise Failure(complaint)
