"""Waits for a condition by testing it repeatedly."""

import time
from collections.abc import Callable

from .failure import Failure

PATIENCE_S = 240


def holds_within(seconds: float, test: Callable[[], object], pause_s: float = 0.25) -> bool:
    """Tests at least once. An exception ends the wait."""
    deadline = time.monotonic() + seconds
    while not test():
        if time.monotonic() > deadline:
            return False
        time.sleep(pause_s)
    return True


def until(what: str, test: Callable[[], object], seconds: float = PATIENCE_S, tolerated: tuple[type[Exception], ...] = (Failure, OSError)) -> None:
    """Raises `Failure` unless the test holds in time. A tolerated exception means "not yet", and the failure quotes the last one."""
    cause = ""

    def holds() -> object:
        nonlocal cause
        try:
            return test()
        except tolerated as error:
            cause = f": {error}"
            return False

    if not holds_within(seconds, holds):
        raise Failure(f"timed out waiting for {what}{cause}")
