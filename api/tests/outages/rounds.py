"""What a round consists of, how a seed draws that, and which combinations are left out."""

import dataclasses
import random
from dataclasses import dataclass

from .circumstances import CIRCUMSTANCES, Circumstance
from .operations import OPERATIONS, Operation
from .record import Allowance
from .shapes import CHOICES, Shape

SHAPE_NAMES = [name for names in CHOICES.values() for name in names]
NAMES = [*OPERATIONS, *SHAPE_NAMES, *CIRCUMSTANCES]
# The weights of a pair's first draw. These operations stop the database, so its shape matters to them.
WEIGHTS = {"deletion_undone": 10, "deletion_restored": 10, "failover": 16, "recovery": 14, "recovery_keeping_pods": 6, "recovery_with_silent_node": 8, "drain": 4}
CIRCUMSTANCE_CHANCES = {"dead_node": 0.25, "late_server": 0.6, "hung_runtime": 0.25}
RECONNECTING = {"agent_restart", "agent_kill", "upgrade", "failover", *(name for name in OPERATIONS if name.startswith("recovery"))}
STOP_AN_AGENT = {"agent_restart", "agent_kill", "failover"}
MAX_DRAWS = 10_000


class ImpossibleRound(Exception):
    """The names are unknown, or do not go together."""


@dataclass
class Round:
    word: str
    operations: list[Operation]
    shape: Shape
    circumstances: list[Circumstance]
    # From the start of the first operation to that of the second.
    overlap_s: int = 0
    # From a deletion to its undo.
    delay_s: int = 3
    # The node on which `shared` starts, where 0 is the node of `local`. Without a seed it stays where it is.
    home: int | None = None

    def names(self) -> list[str]:
        return [*(it.name for it in self.operations), *dataclasses.astuple(self.shape), *(it.name for it in self.circumstances)]

    def obstacle(self) -> str | None:
        """Why the judge does not play this round."""
        names = set(self.names())
        if len(self.operations) not in (1, 2):
            return "a round has one or two operations"
        if len(self.operations) == 2 and not self.operations[0].can_overlap(self.operations[1]):
            return "these operations cannot overlap"
        if not self.shape.can_move and names & {"failover", "recovery_with_silent_node"}:
            return "a database on a hostPath volume cannot move to another node"
        if "drain" in names and names.isdisjoint({"stateful_set", "read_write_once_pod"}):
            return "in Kubernetes too, the successor of this evicted pod starts beside it"
        if names >= {"agent_kill", "hung_runtime", "long_grace"} and any(it.awaits_shutdown or it.name == "drain" for it in self.operations):
            return "under a kubelet too, containerd loses a stop signal if its caller dies while the shim hangs"
        if names & {"late_server", "failover"} and names & {"rollout", "drain"}:
            return "a node that hears from no server learns of no new endpoints"
        if "late_server" in names and names.isdisjoint(RECONNECTING):
            return "late_server needs an agent's restart or a recovery"
        return None

    def allowances(self, begin: float, end: float) -> list[Allowance]:
        """The declared costs. They depend on the database's shutdown, and never on its grace period."""
        names = set(self.names())
        operations = self.operations
        # A recovery keeps neither an operator's pod nor one that is not ready.
        if "recovery_keeping_pods" in names and names & {"operator", "hung_runtime"}:
            operations = [*operations, dataclasses.replace(OPERATIONS["recovery"], costs={"database": OPERATIONS["recovery"].costs["database"]})]

        end += sum(it.delay_s for it in self.circumstances)
        found = [Allowance(part, begin, end + seconds) for it in self.circumstances for part, seconds in it.costs.items()]
        # Neither node then has a session, for longer than a server waits for one of a webhook's agents.
        if "late_server" in names and len(names & STOP_AN_AGENT) > 1:
            found.append(Allowance("webhook", begin, end))

        for operation in operations:
            for part, seconds in operation.costs.items():
                if part != "database":
                    found.append(Allowance(part, begin, end + seconds))
                    continue
                shutdown_s = self.shape.extra_shutdown_s if operation.awaits_shutdown else 0
                found.append(Allowance("database.shared", begin, end + seconds + shutdown_s))
                if not operation.spares_local:
                    found.append(Allowance("database.local", begin, end + seconds))
        return found


def named_round(word: str, names: list[str]) -> Round:
    fields = {field: name for field, choices in CHOICES.items() for name in names if name in choices}
    if len(fields) < len(set(names) & set(SHAPE_NAMES)):
        raise ImpossibleRound(f"{word}: these shapes exclude each other")

    operations = [OPERATIONS[name] for name in names if name in OPERATIONS]
    circumstances = [it for it in CIRCUMSTANCES.values() if it.name in names]
    return Round(word, operations, Shape(**fields), circumstances, overlap_s=random.Random(word).choice([0, 1, 4, 10]))


def drawn_round(word: str, names: list[str], choices: random.Random) -> Round:
    """Draws all that is not named."""
    names = list(names)
    for options in CHOICES.values():
        if set(names).isdisjoint(options):
            names.append(choices.choice(options))
    names += [name for name, chance in CIRCUMSTANCE_CHANCES.items() if choices.random() < chance]
    drawn = named_round(word, names)

    if not drawn.operations:
        drawn.operations += choices.choices(list(OPERATIONS.values()), [WEIGHTS.get(name, 1) for name in OPERATIONS])
    if len(drawn.operations) == 1:
        drawn.operations.append(choices.choice([it for it in OPERATIONS.values() if it.can_overlap(drawn.operations[0])]))
        choices.shuffle(drawn.operations)

    drawn.overlap_s = choices.choice([0, 1, 4, 10])
    drawn.delay_s = choices.choice([0, 1, 3, 6, 15, 30])
    drawn.home = choices.randrange(2)
    return drawn


def draw(word: str) -> Round:
    """`word` has a seed, names, or both, joined by `+`."""
    seeds = [part for part in word.split("+") if part.isdigit()]
    names = [part for part in word.split("+") if not part.isdigit()]
    if unknown := [name for name in names if name not in NAMES]:
        raise ImpossibleRound(f"{word}: unknown names: {', '.join(unknown)}")

    choices = random.Random("+".join(seeds))
    for _ in range(MAX_DRAWS if seeds else 1):
        drawn = drawn_round(word, names, choices) if seeds else named_round(word, names)
        if not drawn.obstacle():
            return drawn
    raise ImpossibleRound(f"{word}: {drawn.obstacle()}")
