"""The table of cases, and their checks."""

from collections.abc import Callable

from outages.machines import Failure

from .cluster import SmallCluster

Case = Callable[[SmallCluster], None]
CASES: dict[str, Case] = {}


def case(run: Case) -> Case:
    CASES[run.__name__] = run
    return run


def expect(condition: object, failure: str) -> None:
    if not condition:
        raise Failure(failure)
