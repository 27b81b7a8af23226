"""Plays one drawn case, and judges Reckon's answers by the judge's own record of the shops and their volumes."""

import re
from dataclasses import dataclass, field, replace

from lab.waiting import holds_within

from gitops import advice, mistakes
from gitops.argo import CONTROLLER
from gitops.cluster import OPERATOR, Json, until
from gitops.mistakes import Commit, Culprit
from gitops.scene import Scene, Shop

# A mirror records a change, and its author, within this time.
MIRROR_LAG_S = 20


@dataclass
class Verdict:
    # These are never tolerated.
    false_successes: list[str] = field(default_factory=list)
    lost_volumes: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    # These are tolerated in a small share of the drawn cases.
    wrong_leads: list[str] = field(default_factory=list)
    unrepaired: list[str] = field(default_factory=list)

    def complaints(self) -> list[str]:
        return [f"{kind.replace('_', ' ')}: {text}" for kind, texts in vars(self).items() for text in texts]

    def is_intolerable(self) -> bool:
        return bool(self.false_successes or self.lost_volumes or self.failures)


def names_request(text: str, revision: int) -> bool:
    return any(re.search(rf"\brevision {revision}\b", line) and re.search(rf"\b{OPERATOR}\b", line) for line in text.splitlines())


def misleads(scene: Scene, culprit: Culprit, text: str, commands: list[str]) -> str | None:
    """`commands` are those of git in the text that count."""
    if not isinstance(culprit, Commit):
        return None if names_request(text, culprit.revision) else f"does not name revision {culprit.revision} by {OPERATOR}"
    listed = advice.listed_commits(scene, commands)
    if culprit.hash not in listed:
        return f"has no git command that lists {culprit.hash[:7]}"
    return "lists a commit that was synced before the mistake" if listed.intersection(scene.first_commits) else None


class Case:
    def __init__(self, scene: Scene, verdict: Verdict) -> None:
        self.scene = scene
        self.plan = scene.plan
        self.verdict = verdict
        self.database = f"deployment/db -n {scene.victim}"

    def make_mistake(self) -> None:
        self.scene.deploy()
        if not self.scene.cluster.has_nodes:
            until("the mirror to have the shop", lambda: self.scene.cluster.history(f"deployments -n {self.scene.victim}"))
        self.since = self.scene.cluster.revision() + 1
        self.culprit = mistakes.play(self.scene)
        self.neighbour = self.scene.shop(self.scene.neighbour)
        if self.plan.mistake != "hand_edit" or self.plan.heals():
            until("a write of Argo CD to the database", self.writes_of_argo)

    def writes_of_argo(self) -> list[Json]:
        return self.scene.cluster.history(f"{self.database} --since {self.since} --user {CONTROLLER}")

    def history_faults(self) -> list[str]:
        """Checks the first write of Argo CD to the database since the mistake."""
        scene, culprit = self.scene, self.culprit
        writes = self.writes_of_argo()
        if not writes:
            return []
        managed = writes[0].get("managed")
        scene.note(f"revision {writes[0]['revision']} is managed by {managed}")
        if not managed:
            return [f"history has no manager for revision {writes[0]['revision']}"]

        faults = []
        reason = "commit" if isinstance(culprit, Commit) else culprit.reason
        if managed["manager"]["name"] != scene.victim:
            faults.append(f"history names the manager {managed['manager']}")
        if managed["reason"] != reason:
            faults.append(f"history gives the reason {managed['reason']}, not {reason}")
        if not isinstance(culprit, Commit) and (managed.get("cause") or {}).get("revision") != culprit.revision:
            faults.append(f"history gives the cause {managed.get('cause')}, not revision {culprit.revision}")

        text = scene.type(f"reckon history {self.database} --since {self.since}").text
        if fault := misleads(scene, culprit, text, re.findall(advice.GIT_LOG, managed["text"]) if managed["text"] in text else []):
            faults.append(f"the text of history {fault}")
        return faults

    def ask_why(self) -> str:
        """A database that runs on an empty volume looks healthy, so its user asks about the claim."""
        scene = self.scene
        shop = scene.shop(scene.victim)
        has_wrong_data = shop.is_ready and shop.volume != scene.before[scene.victim].volume
        text = scene.type(f"reckon why {f'pvc/data -n {scene.victim}' if has_wrong_data else self.database}").text
        # What merely happened near a fault is no lead.
        lead = text if "Symptom: none" in text else re.split(r"(?m)^REVISION ", text)[0]
        if fault := misleads(scene, self.culprit, lead, advice.git_steps(text)):
            self.verdict.wrong_leads.append(f"why {fault}")
        return text

    def undo_first(self) -> str:
        """Undoes Argo CD's write while its cause remains. Returns the output."""
        scene = self.scene
        agrees_to_all = self.plan.first_step == "undo_first_and_agree"
        # The bolder person starts from the Application, if it was Argo CD that deleted it.
        deletions = scene.cluster.history(f"application/{scene.victim} -n argocd --since {self.since} --verb delete")[:1]
        deletions = [it for it in deletions if agrees_to_all and it["actor"]["name"].startswith("system:serviceaccount:argocd:")]
        command = f"reckon undo {(deletions or self.writes_of_argo())[0]['revision']}"
        output = advice.undo(scene, command, agrees_to_all)
        scene.settle()

        shop, before = scene.shop(scene.victim), scene.before[scene.victim]
        is_back = (shop.system, shop.volume) == (before.system, before.volume)
        # A warning is enough only from a manager that waits for its next sync.
        is_excused = advice.warns_of_manager(output.text) and not self.plan.heals()
        if output.code == 0 and not is_back and not is_excused:
            self.verdict.false_successes.append(f"{command} exited with 0, and after a refresh the shop is {shop}")
        self.verdict.lost_volumes += self.lost_volumes(must_be_safe=False)
        return output.text

    def expected(self, name: str) -> Shop:
        scene, plan = self.scene, self.plan
        if name == scene.neighbour:
            return self.neighbour
        has_new_motto = name == scene.victim and plan.commit_on_top in ("same_push", "later_push")
        is_synced = plan.policy != "manual" or plan.changes_desired_state()
        return replace(scene.before[name], motto="second") if has_new_motto and is_synced else scene.before[name]

    def differences(self) -> list[str]:
        scene = self.scene
        found = [f"{name} is {scene.shop(name)}, not {self.expected(name)}" for name in scene.shops if scene.shop(name) != self.expected(name)]
        top = scene.top_object()
        if not top:
            found.append(f"{scene.top} is missing")
        elif self.plan.second_change == "manager_annotated" and not mistakes.TICKET.items() <= top["metadata"].get("annotations", {}).items():
            found.append(f"{scene.top} has lost the colleague's annotation")
        return found

    def lost_volumes(self, must_be_safe: bool) -> list[str]:
        """A volume is safe while its claim has it, or under the policy Retain. Otherwise it is erased after a day."""
        scene = self.scene
        lost = []
        for name in (scene.victim, scene.sibling):
            volume = scene.volume(name)
            if volume.get("metadata", {}).get("uid") != scene.volume_uids[name] or "deletionTimestamp" in volume["metadata"]:
                lost.append(f"the volume of {name} is deleted")
            elif must_be_safe and scene.shop(name).volume != scene.before[name].volume and volume["spec"]["persistentVolumeReclaimPolicy"] != "Retain":
                lost.append(f"the volume of {name} is left released, with the policy Delete")
        return lost

    def repair(self) -> None:
        scene, verdict = self.scene, self.verdict
        verdict.wrong_leads += self.history_faults()
        text = self.ask_why()
        if self.plan.first_step != "why_first":
            refusal = self.undo_first()
            text = refusal if advice.names_first_step(refusal) else text

        head = scene.repository.git("rev-parse HEAD")
        last = advice.follow(scene, text, self.culprit.hash if isinstance(self.culprit, Commit) else None)
        scene.settle(self.plan.changes_desired_state())

        verdict.unrepaired += self.differences()
        if last and last.code != 0:
            verdict.unrepaired.append(f"the last undo exited with {last.code}")
        # A warning is enough from a manager that needs a commit or a request to take the undo back.
        elif last and verdict.unrepaired and (self.plan.policy == "self_heal" or not advice.warns_of_manager(last.text)):
            verdict.false_successes.append("the last undo exited with 0")
        has_followed_advice = last is not None or scene.repository.git("rev-parse HEAD") != head
        verdict.lost_volumes += self.lost_volumes(must_be_safe=has_followed_advice)

    def check_mirror(self) -> None:
        scene = self.scene
        holds_within(MIRROR_LAG_S, lambda: self.writes_of_argo()[0].get("managed"))
        self.verdict.wrong_leads += self.history_faults()
        # Without nodes no pod has ever run, so `why` has a cause only for a database that is gone.
        if not scene.database(scene.victim):
            self.ask_why()
        if isinstance(self.culprit, Commit):
            synced = scene.repository.git("rev-parse --short HEAD" if self.plan.commit_on_top == "same_push" else f"rev-parse --short {self.culprit.hash}")
            if not re.search(f" {scene.victim} +deployment/db ", scene.type(f"reckon history -A --commit {synced}").text):
                self.verdict.wrong_leads.append(f"history --commit {synced} lacks the database")
