"""Prints how the cases of a run ended, and the differences that fail no run."""

import collections

from result import Result


def label(result: Result) -> str:
    return f"{result.family}={result.seed}"


def outcome(result: Result) -> str:
    if result.breaches:
        return "broke an invariant"
    if result.found:
        return "differ"
    return "ended early" if result.ended_by else "passed"


def counts(results: list[Result]) -> str:
    found = collections.Counter(map(outcome, results))
    return ", ".join(f"{found[it]} {it}" for it in ("passed", "ended early", "differ", "broke an invariant"))


def early_ends(results: list[Result]) -> list[str]:
    cases = collections.defaultdict(list)
    for result in results:
        if outcome(result) == "ended early":
            cases[result.ended_by].append(label(result))
    return [f"{len(labels)} ended early, such as {labels[0]}: {why}" for why, labels in sorted(cases.items())]


def settled(results: list[Result]) -> list[str]:
    return [f"settled by itself in {label(result)}: {result.settled[0][:200]}" for result in results if result.settled]


def wording(results: list[Result]) -> list[str]:
    """One example for each place."""
    places = collections.defaultdict(list)
    for result in results:
        for difference in result.wording:
            places[difference.partition(":")[0]].append(difference)
    return [f"{len(found)} with another text, such as {found[0][:400]}" for _, found in sorted(places.items())]


def show(results: list[Result]) -> None:
    for line in [*wording(results), *settled(results), *early_ends(results)]:
        print(f"  {line}")
    print(f"{len(results)} cases: {counts(results)}", flush=True)
