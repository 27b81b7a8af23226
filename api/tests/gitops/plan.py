"""What a seed draws for one case. A word such as `17+deletion+set` takes the first draw of seed 17 that has those names."""

import random
from dataclasses import astuple, dataclass

from gitops.cluster import Json

# What stands above the two shops: nothing, an ApplicationSet, or an Application of Applications.
LAYOUTS = ("plain", "set", "root")
# The layouts in which each mistake can be made. `mistakes.py` makes them.
MISTAKES = {
    "bad_commit": LAYOUTS,
    "pruned_claim": LAYOUTS,
    "pruned_application": ("root",),
    "changing_edit": ("plain", "set"),
    "pruning_edit": LAYOUTS,
    "deletion": LAYOUTS,
    "child_deletion": ("set", "root"),
    "hand_edit": LAYOUTS,
}
# The field `syncPolicy.automated`.
POLICIES: dict[str, Json | None] = {
    "self_heal": {"prune": True, "selfHeal": True},
    "no_self_heal": {"prune": True},
    "no_prune": {"selfHeal": True},
    "manual": None,
}
# A name that is repeated is drawn more often. Without a seed, a case has the first name of each row.
CHOICES = {
    "mistake": tuple(MISTAKES),
    "layout": LAYOUTS,
    "policy": ("self_heal", "self_heal", *POLICIES),
    "tracking": ("annotation", "annotation", "label"),
    "sources": ("one_source", "one_source", "two_sources"),
    "commit_on_top": ("nothing_on_top", "same_push", "later_push", "other_path"),
    "second_change": ("alone", "neighbour_deleted", "neighbour_pruned", "manager_annotated"),
    "first_step": ("why_first", "why_first", "why_first", "undo_first", "undo_first_and_agree"),
}
NAMES = list(dict.fromkeys(name for row in CHOICES.values() for name in row))
MIRROR = "mirror"
DRAWS = 1000


class ImpossiblePlan(Exception):
    """A word has an unknown name, or names that exclude each other."""


@dataclass(frozen=True)
class Plan:
    mistake: str = "bad_commit"
    layout: str = "plain"
    policy: str = "self_heal"
    tracking: str = "annotation"
    sources: str = "one_source"
    commit_on_top: str = "nothing_on_top"
    second_change: str = "alone"
    first_step: str = "why_first"

    def names(self) -> tuple[str, ...]:
        return astuple(self)

    def heals(self) -> bool:
        return "selfHeal" in (POLICIES[self.policy] or {})

    def changes_desired_state(self) -> bool:
        """Such a mistake, and its repair, reach the cluster only through a sync."""
        return self.mistake not in ("deletion", "child_deletion", "hand_edit")

    def is_possible(self) -> bool:
        if self.mistake == "hand_edit":
            # The sync of any new commit would overwrite the edit, and there is no write of Argo CD to undo.
            return self.commit_on_top == "nothing_on_top" and self.second_change != "neighbour_pruned" and self.first_step == "why_first"
        return self.layout in MISTAKES[self.mistake]


def draw(word: str) -> Plan:
    parts = [part for part in word.split("+") if part != MIRROR]
    seed = next((part for part in parts if part.isdigit()), None)
    names = {part for part in parts if part != seed}
    if unknown := names.difference(NAMES):
        raise ImpossiblePlan(f"unknown names: {', '.join(sorted(unknown))}")

    choices = random.Random(seed)
    rows = {field: [name for name in row if name in names] or (row if seed else row[:1]) for field, row in CHOICES.items()}
    # The mistake is drawn once, so that one with few possible circumstances is no rarer than the others.
    mistakes = rows.pop("mistake")
    for mistake in choices.sample(mistakes, len(mistakes)):
        for _ in range(DRAWS):
            plan = Plan(mistake, **{field: choices.choice(row) for field, row in rows.items()})
            if plan.is_possible() and names.issubset(plan.names()):
                return plan
    raise ImpossiblePlan(f"no case has all of {word}")
