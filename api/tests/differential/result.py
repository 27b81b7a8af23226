"""What one case found."""

from dataclasses import dataclass, field


@dataclass
class Result:
    family: str
    seed: int
    # The operations, from which a person can repeat the case.
    log: list[str] = field(default_factory=list)
    steps: int = 0
    # The differences that the table lacks.
    found: list[str] = field(default_factory=list)
