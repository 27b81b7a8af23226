"""Makes the mistake of a plan, with its second change and its commit on top, and records who is to blame."""

from dataclasses import dataclass

from gitops import manifests
from gitops.cluster import COLLEAGUE, OPERATOR, Json, until
from gitops.scene import Scene

TICKET = {"example.com/ticket": "4711"}


@dataclass(frozen=True)
class Commit:
    hash: str


@dataclass(frozen=True)
class Request:
    """A write of the operator."""

    revision: int
    # The word for it in `managed.reason`.
    reason: str


Culprit = Commit | Request


def request(scene: Scene, target: str, patch: Json | None, reason: str) -> Request:
    """Without a patch, the target is deleted."""
    since = scene.cluster.revision() + 1
    if patch is None:
        scene.cluster.kubectl(f"delete {target} --wait=false", OPERATOR)
    else:
        scene.cluster.patch(target, patch, OPERATOR)

    # A mirror learns of the change, and of its author, a little later.
    search = f"{target} --user {OPERATOR} --since {since}"
    until(f"the history of {target}", lambda: scene.cluster.revision() >= since and scene.cluster.history(search))
    return Request(scene.cluster.history(search)[0]["revision"], reason)


def remove_database(scene: Scene, shop: str) -> None:
    scene.repository.remove(f"live/{shop}/claim.json")
    scene.repository.remove(f"live/{shop}/db.json")


def edit(scene: Scene, spec: Json) -> Request:
    return request(scene, f"-n argocd {scene.top}", {"spec": spec}, "edit")


def make_mistake(scene: Scene) -> Culprit:
    """A commit is not yet pushed."""
    repository = scene.repository
    victim = scene.victim
    match scene.plan.mistake, scene.plan.layout:
        case "bad_commit", _:
            repository.write(f"live/{victim}/db.json", manifests.database(manifests.WRONG_SYSTEM))
            return Commit(repository.commit("Move the database"))
        case "pruned_claim", _:
            remove_database(scene, victim)
            return Commit(repository.commit("Remove unused files"))
        case "pruned_application", _:
            repository.remove(f"root/{victim}.json")
            return Commit(repository.commit("Tidy the list of shops"))
        case "changing_edit", "set":
            return edit(scene, {"template": {"spec": manifests.source_fields(scene.sources("{{.name}}", "broken"))}})
        case "changing_edit", _:
            return edit(scene, manifests.source_fields(scene.sources(victim, "broken")))
        case "pruning_edit", "set":
            return edit(scene, {"generators": manifests.generators([scene.sibling])})
        case "pruning_edit", "root":
            return edit(scene, {"source": {"path": "smaller-root"}})
        case "pruning_edit", _:
            return edit(scene, manifests.source_fields(scene.sources(victim, "stateless")))
        case "deletion", _:
            return request(scene, f"-n argocd {scene.top}", None, "deletion")
        case "child_deletion", _:
            return request(scene, f"-n argocd application/{victim}", None, "deletion")
        case "hand_edit", _:
            return request(scene, f"-n {victim} deployment/db", {"spec": manifests.database(manifests.WRONG_SYSTEM)["spec"]}, "drift")
    raise ValueError(scene.plan.mistake)


def make_second_change(scene: Scene) -> None:
    match scene.plan.second_change:
        case "neighbour_deleted":
            scene.cluster.kubectl(f"-n argocd delete application/{scene.neighbour} --wait=false", COLLEAGUE)
        case "neighbour_pruned":
            remove_database(scene, scene.neighbour)
            scene.repository.commit("Retire the other shop")
        case "manager_annotated":
            scene.cluster.patch(f"-n argocd {scene.top}", {"metadata": {"annotations": TICKET}}, COLLEAGUE)


def commit_on_top(scene: Scene) -> None:
    folder = "unused" if scene.plan.commit_on_top == "other_path" else f"live/{scene.victim}"
    scene.repository.write(f"{folder}/settings.json", manifests.settings("second"))
    scene.repository.commit("Change the motto")


def play(scene: Scene) -> Culprit:
    """Returns once Argo CD has carried everything out."""
    plan = scene.plan
    # A manager that is gone cannot be annotated.
    is_second_change_earlier = (plan.mistake, plan.second_change) == ("deletion", "manager_annotated")
    if is_second_change_earlier:
        make_second_change(scene)
    culprit = make_mistake(scene)
    if not is_second_change_earlier:
        make_second_change(scene)
    scene.note(f"the mistake is {culprit}")

    if plan.commit_on_top == "same_push":
        commit_on_top(scene)
    scene.repository.push()
    scene.settle(plan.changes_desired_state())

    if plan.commit_on_top in ("later_push", "other_path"):
        commit_on_top(scene)
        scene.repository.push()
        scene.settle(plan.changes_desired_state())
    return culprit
