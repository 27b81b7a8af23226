"""What one case found."""

from dataclasses import dataclass, field


@dataclass
class Result:
    family: str
    seed: int
    # The operations, from which a person can repeat the case.
    log: list[str] = field(default_factory=list)
    steps: int = 0
    # The invariants that Reckon broke.
    breaches: list[str] = field(default_factory=list)
    # The differences that the table lacks.
    found: list[str] = field(default_factory=list)
    # Why the case stopped before its last step, although it had not failed.
    ended_by: str = ""
    # Differences that are only listed: those that settled by themselves, and those in a message's text.
    settled: list[str] = field(default_factory=list)
    wording: list[str] = field(default_factory=list)
