"""The table of cases, and their checks."""

from collections.abc import Callable

from .cluster import SmallCluster

Case = Callable[[SmallCluster], None]
CASES: dict[str, Case] = {}


def case(run: Case) -> Case:
    CASES[run.__name__] = run
    return run
