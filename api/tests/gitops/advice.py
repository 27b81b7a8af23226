"""Reads the output of `why` and `undo`, and does what it says, as a person would."""

import re

from gitops.cluster import Output, run
from gitops.scene import Scene

# An answer may lead to another question.
MAX_ANSWERS = 4
VOLUME_QUESTION = "earlier volume"
EARLIER_EDIT = "To undo the edit that caused it"
GIT_LOG = r"git log [0-9a-f]{7,}\.\.[0-9a-f]{7,} -- [\w./-]+"


def command_after(label: str, text: str) -> str | None:
    found = re.search(rf"(?m)^ *{label}: +((?:reckon|kubectl) .*)$", text)
    return found[1] if found else None


def questions(text: str) -> dict[str, str]:
    """The command that answers yes, by the question."""
    return dict(re.findall(r"(?m)^(\S.*)\n(?:  .*\n)*?  Yes: +(reckon .*)$", text))


def git_steps(text: str) -> list[str]:
    lines = re.findall(r"(?m)^ *In git:.*$", text)
    return [command for line in lines for command in re.findall(f"`({GIT_LOG})`", line)]


def names_first_step(text: str) -> bool:
    """Whether an undo's output says what must be done before it can last."""
    return bool(git_steps(text) or command_after(EARLIER_EDIT, text))


def listed_commits(scene: Scene, commands: list[str]) -> set[str]:
    """A command's revisions exist in only one of the scene's repositories."""
    listed = set()
    for command in dict.fromkeys(commands):
        for repository in scene.repositories:
            listed.update(re.findall(r"(?m)^commit ([0-9a-f]{40})", run(command, repository.clone).text))
        scene.note(f"so far, `{command}` lists {sorted(it[:7] for it in listed)}")
    return listed


def warns_of_manager(text: str) -> bool:
    return re.search(r"(?m)^.* warning: .*(Argo CD|Application|its manager)", text) is not None


def undo(scene: Scene, command: str, agrees_to_all: bool = False) -> Output:
    """Runs an undo and the commands that it offers, and returns the last output. Only a claim's earlier volume is agreed to by default."""
    output = scene.type(command)
    typed = {command}
    for _ in range(MAX_ANSWERS):
        offers = [yes for question, yes in questions(output.text).items() if agrees_to_all or VOLUME_QUESTION in question]
        offer = next(iter(offers), None) or command_after("To bring back the rest", output.text)
        if output.code == 0 or offer is None or (offer in typed and "may still write" not in output.text):
            break
        typed.add(offer)
        output = scene.type(offer)
    return output


def follow(scene: Scene, text: str, guilty_commit: str | None) -> Output | None:
    """Returns the last output of an undo, if one was advised. The person recognises the guilty commit, but only in the printed list."""
    if steps := git_steps(text):
        if guilty_commit is None or guilty_commit not in listed_commits(scene, steps):
            return None
        scene.note(f"$ git revert {guilty_commit[:7]}; git push")
        scene.repository.revert(guilty_commit)
        scene.repository.push()
        scene.settle(with_syncs_by_hand=True)
        afterwards = command_after("Afterwards", text)
        return undo(scene, afterwards) if afterwards else None

    command = command_after("Undo", text) or command_after(EARLIER_EDIT, text)
    if command is None and (trial := command_after("Try", text)):
        scene.type(trial)
        command = trial.replace(" --dry-run", "")
    if command is None:
        return None

    output = undo(scene, command)
    if git_steps(output.text):
        return follow(scene, output.text, guilty_commit) or output
    if then := command_after("Then", text):
        scene.type(then)
    return output
