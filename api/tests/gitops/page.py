"""Runs the commands of docs/history/gitops.md, compares their output with the page's, and checks the shop after each section.

Revisions, hashes and other ids differ from run to run. A command gets the value that an earlier output had in the same place.
"""

import re
from dataclasses import replace
from pathlib import Path

from lab.failure import Failure, require

from gitops import mistakes
from gitops.scene import Scene

PAGE = Path(__file__).resolve().parents[3] / "docs/history/gitops.md"
REPOSITORY = "https://git.example.com/shops"
GAP = "…"
# A time, a UUID, the name of a pod, a hash, or a revision.
VARIABLE = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z|[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|\bdb-\w+-\w+|\b[0-9a-f]{7,40}\b|\b\d{3,}\b")
# Argo CD gets time to act after each of these.
WRITES = re.compile(r"git push|reckon undo|kubectl .*patch")


class Reader:
    def __init__(self, scene: Scene) -> None:
        self.scene = scene
        self.values: dict[str, str] = {}
        # The page's words for places, and the test's.
        self.places = {REPOSITORY: scene.repository.url}
        self.is_cluster_running = True

    def matches(self, shown: str, printed: str) -> bool:
        """Remembers the values of a line that matches."""
        shown = " ".join(shown.split())
        pattern = r"([\w:.-]+?)".join(map(re.escape, VARIABLE.split(shown))).replace(GAP, ".*")
        found = re.fullmatch(pattern, " ".join(printed.split()))
        if found:
            self.values.update(zip(VARIABLE.findall(shown), found.groups(), strict=True))
        return found is not None

    def compare(self, shown: list[str], printed: list[str]) -> None:
        """A gap stands for any lines, or within a line for any text."""
        remaining = iter(printed)
        may_skip = False
        for line in shown:
            if line == GAP:
                may_skip = True
                continue
            candidates = remaining if may_skip else [next(remaining, "")]
            require(any(self.matches(line, candidate) for candidate in candidates), f"the output lacks this line of the page: {line}")
            may_skip = False
        require(may_skip or not list(remaining), "the output has more lines than the page")

    def run(self, command: str, shown: list[str]) -> None:
        command = VARIABLE.sub(lambda found: self.values.get(found[0], found[0]), command)
        for word, place in self.places.items():
            command = command.replace(word, place)
        output = self.scene.type(command)
        require((output.code != 0) == any(line.startswith("error:") for line in shown), f"{command} exited with {output.code}")

        text = output.text
        for word, place in self.places.items():
            text = text.replace(place, word)
        self.compare(shown, text.splitlines())
        if self.is_cluster_running and WRITES.search(command):
            self.scene.settle()

    def blocks(self, heading: str) -> list[str]:
        section = next(it for it in PAGE.read_text().split("\n## ") if it.startswith(heading + "\n"))
        blocks = re.findall(r"(?ms)^```(\w*)\n(.*?)^```", section)
        require(blocks and all(language == "console" for language, _ in blocks), f"'{heading}' must have console blocks, and no others")
        return [session for _, session in blocks]

    def follow(self, session: str) -> None:
        for step in f"\n{session}".split("\n$ ")[1:]:
            command, *shown = step.splitlines()
            self.run(command, shown)

    def follow_section(self, heading: str) -> None:
        for session in self.blocks(heading):
            self.follow(session)

    def require_shop_back(self, when: str) -> None:
        self.scene.settle()
        if self.scene.shop(self.scene.victim) != self.scene.before[self.scene.victim]:
            raise Failure(f"the shop is not back {when}")

    def make_mistake(self, mistake: str) -> None:
        self.scene.plan = replace(self.scene.plan, mistake=mistake)
        mistakes.play(self.scene)
        require(self.scene.shop(self.scene.victim) != self.scene.before[self.scene.victim], f"{mistake} has done no harm")


def recover(reader: Reader) -> None:
    scene, cluster = reader.scene, reader.scene.cluster
    sessions = reader.blocks("Recover a cluster")
    reader.values[re.findall(r"--at (\d+)", sessions[0])[0]] = str(cluster.revision())
    reader.make_mistake("bad_commit")
    cluster.stop_after_backup()

    reader.places |= {"/srv/backups": f"{cluster.folder}/backups", " recovery.key": f" {cluster.folder}/recovery.key"}
    cluster.data = cluster.folder / "recovered"
    reader.places["/var/lib/reckon"] = str(cluster.data)
    reader.is_cluster_running = False
    for session in sessions:
        reader.follow(session)

    scene.argo.stop()
    cluster.start()
    scene.argo.start()
    reader.require_shop_back("after the recovery")


def follow(template: Scene) -> None:
    scene = Scene(template.argo, "shops", template.plan, ["shop", "blog", "wiki"])
    scene.transcript = template.transcript
    scene.deploy()
    reader = Reader(scene)

    reader.make_mistake("bad_commit")
    reader.follow_section("Revert a bad commit")
    reader.require_shop_back("after the revert")

    reader.make_mistake("pruned_application")
    reader.follow_section("Bring back a pruned application")
    reader.require_shop_back("with its data")

    reader.make_mistake("bad_commit")
    hold, release = reader.blocks("Undo before git is corrected")
    reader.follow(hold)
    reader.require_shop_back("during the window")
    reader.follow(release)
    reader.require_shop_back("after the window")

    recover(reader)
