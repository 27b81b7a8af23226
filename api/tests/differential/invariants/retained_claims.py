"""No claim of a StatefulSet is owned or deleted while the retention policy that the case asked for retains it."""

import re
from collections.abc import Iterator

from cluster import Json
from record import State, Transition, is_terminating, name, owners

from invariants.limits import ordinal, wanted_ordinals

CLAIM = "PersistentVolumeClaim"


def check(state: State, change: Transition) -> Iterator[str]:
    claim = change.after
    spec = spec_of_set(state, claim) if claim["kind"] == CLAIM else None
    if spec is None:
        return

    earlier = owners(change.before) if change.before else []
    known = {owner["uid"] for owner in earlier}
    for owner in owners(claim):
        if owner["uid"] not in known and not may_own(owner, claim, spec):
            yield wrong_owner(owner, claim)

    if change.deletes(CLAIM) and not any(is_reason_to_delete(state, owner, spec) for owner in earlier):
        yield f"the retained claim {name(claim)} was deleted"


def check_at_rest(state: State) -> Iterator[str]:
    """After a change of the policy or of the size, a set must take back the references that it no longer allows."""
    for claim in state.all(CLAIM):
        spec = spec_of_set(state, claim)
        if spec is None or is_terminating(claim):
            continue
        for owner in owners(claim):
            if belongs_to_live_set(state, owner) and not may_own(owner, claim, spec):
                yield wrong_owner(owner, claim)


def wrong_owner(owner: Json, claim: Json) -> str:
    return f"the retained claim {name(claim)} is owned by {owner['kind']} {owner['name']}"


def spec_of_set(state: State, claim: Json) -> Json:
    """Of the StatefulSet that has a template for this claim, also after the set's deletion. None for any other claim."""
    for (kind, set_name), asked in state.asked.items():
        templates = asked.spec.get("volumeClaimTemplates", []) if kind == "StatefulSet" else []
        if any(re.fullmatch(rf"{name(template)}-{set_name}-\d+", name(claim)) for template in templates):
            return asked.spec
    return None


def deletes(spec: Json, when: str) -> bool:
    return bool(spec["persistentVolumeClaimRetentionPolicy"][when] == "Delete")


def may_own(owner: Json, claim: Json, spec: Json) -> bool:
    if owner["kind"] == "Pod":
        return deletes(spec, "whenScaled") and ordinal(claim) not in wanted_ordinals(spec)
    return owner["kind"] == "StatefulSet" and deletes(spec, "whenDeleted")


def is_reason_to_delete(state: State, owner: Json, spec: Json) -> bool:
    """A pod's reference was checked when it was added, and at each later step while its set could take it back."""
    if state.is_live(owner["uid"]) or owner["uid"] in state.record.orphaning:
        return False
    return owner["kind"] == "Pod" or deletes(spec, "whenDeleted")


def belongs_to_live_set(state: State, owner: Json) -> bool:
    if owner["kind"] != "Pod":
        return state.is_live(owner["uid"])
    pod = state.objects["Pod"].get(owner["uid"])
    return pod is not None and any(state.is_live(it["uid"]) for it in owners(pod))
