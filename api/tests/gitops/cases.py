"""Fixed cases. Each is one mistake, with the answer that it must get."""

import re
from collections.abc import Callable
from dataclasses import dataclass

from lab.failure import require

from gitops import advice, mistakes, page
from gitops.argo import CONTROLLER
from gitops.cluster import Output
from gitops.conditions import CONDITIONS
from gitops.judge import misleads, names_request
from gitops.mistakes import Commit, Request
from gitops.plan import Plan
from gitops.scene import Scene


@dataclass(frozen=True)
class FixedCase:
    plan: Plan
    check: Callable[[Scene], None]
    needs_own_cluster: bool = False


def play_commit(scene: Scene) -> Commit:
    culprit = mistakes.play(scene)
    assert isinstance(culprit, Commit)
    return culprit


def play_request(scene: Scene) -> Request:
    culprit = mistakes.play(scene)
    assert isinstance(culprit, Request)
    return culprit


def require_repair(scene: Scene, output: Output | None) -> None:
    require(output and output.code == 0, "the undo did not succeed")
    scene.settle()
    require(scene.shop(scene.victim) == scene.before[scene.victim], f"the shop is not {scene.before[scene.victim]}")


def require_commit(scene: Scene, commit: Commit, command: str) -> str:
    text = scene.type(command).text
    fault = misleads(scene, commit, text, re.findall(advice.GIT_LOG, text))
    require(not fault, f"{command} {fault}")
    return text


def generator_edit(scene: Scene) -> None:
    """A person drops an element of an ApplicationSet. The undo of that edit brings the shop back with its data."""
    scene.deploy()
    edit = play_request(scene)
    require(not scene.database(scene.victim), "Argo CD has not deleted the shop")
    require(names_request(scene.type(f"reckon why deployment/db -n {scene.victim}").text, edit.revision), "why does not name the edit")
    require_repair(scene, advice.undo(scene, f"reckon undo {edit.revision} --wait=100s"))


def pruned_by_a_commit(scene: Scene) -> None:
    """A commit drops a child of an Application of Applications. Undo refuses while git says so, and returns the data afterwards."""
    scene.deploy()
    commit = play_commit(scene)
    deletion = scene.cluster.history(f"application/{scene.victim} -n argocd --verb delete")[0]["revision"]

    def policy() -> str:
        return str(scene.volume(scene.victim)["spec"]["persistentVolumeReclaimPolicy"])

    scene.type(f"reckon undo {deletion} --dry-run")
    require(policy() == "Delete", "a dry run has changed the volume")

    refusal = scene.type(f"reckon undo {deletion}")
    require(refusal.code == 1, "an undo that Argo CD would take back must exit with 1")
    require(len(advice.questions(refusal.text)) == 1, "the undo must ask once")
    require(not scene.cluster.history(f"deployment/db -n {scene.victim} --user admin"), "the undo has written without an answer")
    require(policy() == "Retain", "the volume is not retained")
    fault = misleads(scene, commit, refusal.text, advice.git_steps(refusal.text))
    require(not fault, f"the undo {fault}")

    require_repair(scene, advice.follow(scene, refusal.text, commit.hash))


def two_deletions(scene: Scene) -> None:
    """Two Applications are deleted in the same seconds. The undo of one has nothing to do with the other's claim."""
    scene.deploy()
    deletion = play_request(scene)
    require(names_request(scene.type(f"reckon why deployment/db -n {scene.victim}").text, deletion.revision), "why does not name the deletion")

    output = scene.type(f"reckon undo {deletion.revision}")
    require(scene.neighbour not in output.text, "the undo speaks of the other shop")
    require_repair(scene, output)
    require(not scene.claim(scene.neighbour), "the other shop is back too")


def which_commit(scene: Scene) -> None:
    """A commit makes a pod that cannot be scheduled, and is synced with another. Each command leads to it, also from the Application."""
    scene.deploy()
    since = scene.cluster.revision() + 1
    commit = play_commit(scene)
    database = f"deployment/db -n {scene.victim}"
    for command in (f"history {database} --since {since}", f"blame {database}", f"why {database}"):
        require_commit(scene, commit, f"reckon {command}")

    text = require_commit(scene, commit, f"reckon why application/{scene.victim} -n argocd")
    require(f"deployments/{scene.victim}/db" in text, "why does not lead from the Application to its Deployment")

    synced = scene.cluster.history(f"-A --commit {scene.repository.git('rev-parse --short HEAD')} --user {CONTROLLER}")
    changed = {(it["key"]["resource"], it["key"]["namespace"]) for it in synced if it["key"]["namespace"] != "argocd"}
    require(changed == {("apps/deployments", scene.victim), ("configmaps", scene.victim)}, f"history --commit lists {changed}")


def recovery(scene: Scene) -> None:
    """A recovery to the moment before a commit names the Application that will sync it again, with that commit, and none that syncs only on request."""
    cluster = scene.cluster
    scene.deploy()
    bystander = Scene(scene.argo, "bystander", Plan(policy="manual"))
    bystander.deploy()
    moment = cluster.revision()
    commit = play_commit(scene)
    cluster.stop_after_backup()

    command = f"reckon recover --backup file://{cluster.folder}/backups --recovery-key-file {cluster.folder}/recovery.key --at {moment}"
    cluster.data = cluster.folder / "recovered"
    for flags in ("--dry-run", f"--data-dir {cluster.data}"):
        output = scene.type(f"{command} {flags}")
        require(output.code == 0, "the recovery failed")
        line = "".join(it for it in output.text.splitlines() if f"applications/argocd/{scene.victim}" in it)
        fault = misleads(scene, commit, line, re.findall(advice.GIT_LOG, line))
        require(not fault, f"for the Application that will move the cluster forward, recover {flags} {fault}")
        require(bystander.victim not in output.text, f"recover {flags} names an Application that does not sync by itself")

    scene.argo.stop()
    cluster.start()
    require(scene.shop(scene.victim).system == "linux", "the recovery has not brought the earlier database back")
    scene.argo.start()
    scene.settle()
    require(scene.shop(scene.victim).system != "linux", "Argo CD has not synced the commit again, so the warning was wrong")


FIXED_CASES = {
    "generator_edit": FixedCase(Plan("pruning_edit", "set"), generator_edit),
    "pruned_by_a_commit": FixedCase(Plan("pruned_application", "root"), pruned_by_a_commit),
    "two_deletions": FixedCase(Plan("deletion", second_change="neighbour_deleted"), two_deletions),
    "which_commit": FixedCase(Plan("bad_commit", commit_on_top="same_push"), which_commit),
    "recovery": FixedCase(Plan("bad_commit"), recovery, needs_own_cluster=True),
    "page": FixedCase(Plan(layout="root"), page.follow, needs_own_cluster=True),
} | {name: FixedCase(Plan(), condition.check) for name, condition in CONDITIONS.items()}
