"""The record of a conformance run, which several invocations add to, and the choice of the tests that are left to run."""

import hashlib
import re
from collections import Counter
from dataclasses import astuple, dataclass
from pathlib import Path

MESSAGE_CHARACTERS = 300
# Which tests run, by the state of their last result. None: there is no result.
CHOICES = ("unpassed", "new", "failed", "all")


@dataclass(frozen=True)
class Result:
    # passed, failed, timedout, panicked, skipped or unknown
    state: str
    seconds: str
    log: str
    name: str
    # The start of the SHA-256 of the program under test.
    build: str
    message: str


class Record:
    """results.tsv: a line for each attempt. A test's last one counts."""

    def __init__(self, logs: Path) -> None:
        self.path = logs / "results.tsv"
        self.path.touch()
        self.attempts: dict[str, list[Result]] = {}
        for line in self.path.read_text().splitlines():
            # A line that an interruption cut short is no result.
            if len(fields := line.split("\t")) == 6:
                self.attempts.setdefault(fields[3], []).append(Result(*fields))

    def state(self, name: str) -> str | None:
        return self.attempts[name][-1].state if name in self.attempts else None

    def next_log(self, name: str) -> str:
        return f"{hashlib.sha256(name.encode()).hexdigest()[:10]}-{len(self.attempts.get(name, [])) + 1}.log"

    def add(self, result: Result) -> None:
        with self.path.open("a") as lines:
            lines.write("\t".join(astuple(result)) + "\n")

    def choose(self, names: list[str], choice: str) -> list[str]:
        def is_chosen(state: str | None) -> bool:
            return {"unpassed": state != "passed", "new": state is None, "failed": state not in (None, "passed"), "all": True}[choice]

        return [name for name in names if is_chosen(self.state(name))]

    def summary(self, names: list[str]) -> str:
        """A test that skips itself has not passed."""
        lines = []
        by_sig: dict[str, list[bool]] = {}
        for name in sorted(names):
            sig = re.search(r"\[(sig-[^]]+)\]", name)
            by_sig.setdefault(sig[1] if sig else "other", []).append(self.state(name) == "passed")
            if self.state(name) not in (None, "passed"):
                last = self.attempts[name][-1]
                lines += [f"{last.state}: {name}", f"    {last.message}", f"    {self.path.parent / last.log}"]
        passed = [self.attempts[name] for name in sorted(names) if self.state(name) == "passed"]
        for *earlier, last in passed:
            if any(attempt.state != "passed" and attempt.build == last.build for attempt in earlier):
                lines.append(f"flaky, passed after it failed on the same build: {last.name}")
        lines += [f"  {sig}: {sum(states)} of {len(states)}" for sig, states in sorted(by_sig.items())]
        builds = Counter(attempts[-1].build for attempts in passed)
        if len(builds) > 1:
            lines.append("conformance: passed on different builds: " + ", ".join(f"{count} on {build}" for build, count in builds.items()))
        not_run = len(self.choose(names, "new"))
        lines.append(f"conformance: {len(passed)} of {len(names)} passed" + (f", and {not_run} have not run" if not_run else ""))
        return "\n".join(lines) + "\n"


def one_line(message: str) -> str:
    return " ".join(message.split())[:MESSAGE_CHARACTERS]


def part_of(names: list[str], part: int, parts: int) -> list[str]:
    """Takes every `parts`th name, so that the parts have similar tests and take similar times."""
    return sorted(names)[part - 1 :: parts]
