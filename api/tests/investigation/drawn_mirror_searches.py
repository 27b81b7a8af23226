#!/usr/bin/env python3
"""Like drawn_searches.py, on a mirror of a real kube-apiserver: drawn_mirror_searches.py RECKON SEED STEPS SEARCHES."""

import collections
import random
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
sys.path.append(str(Path(__file__).resolve().parents[1] / "adoption"))
from audited_server import now, quiet_moment
from lab.api import Api, Json
from lab.failure import Failure
from lab.waiting import until
from peer import Peer, start
from search_record import LONG_AGO, Act, Hole, Record, Search

NAMES = ["a", "b", "c"]
USERS = ["ann", "bob"]
RESOURCES = ["secrets", "secrets", "configmaps"]
WEIGHTS = {"patch": 12, "read": 3, "denied": 2, "kill the mirror": 2, "kill both": 1}
FLAGS = ("admin.kubeconfig", "--audit-log=audit.log")
# The source's audit log leaves ConfigMaps out, so the authors of their changes are unknown.
AUDIT_RULES: list[Json] = [{"level": "None", "resources": [{"group": "", "resources": ["configmaps"]}]}, {"level": "Metadata", "users": ["admin"]}]
ACTS_BEFORE_THE_MIRROR = 6
# An author arrives by the audit log, after the change.
AUTHORS_DELAY_S = 8
# A killed mirror dates its gap from the last heartbeat that it saved. It has one every 2 s, saves every 2 s, and holds changes for 0.6 s.
UNSAVED_S = 6


class History:
    def __init__(self, peer: Peer, rng: random.Random) -> None:
        self.peer = peer
        self.rng = rng
        self.record = Record(holes=[Hole(("read", "denied"), "", "9"), Hole(("update",), "", "9", authors_of="configmaps")])
        for resource in set(RESOURCES):
            for name in NAMES:
                peer.source.send("POST", f"/api/v1/namespaces/default/{resource}", {"metadata": {"name": name}})
        self.moments = [quiet_moment()]
        for _ in range(ACTS_BEFORE_THE_MIRROR):
            self.act("patch", is_mirrored=False)

        peer.start_mirror(*FLAGS)
        time.sleep(2)
        self.record.holes.append(Hole(("update",), "", now()))
        self.moments.append(quiet_moment())

    def act(self, verb: str, is_mirrored: bool) -> None:
        user, resource, name = self.rng.choice(USERS), self.rng.choice(RESOURCES), self.rng.choice(NAMES)
        path = f"/api/v1/namespaces/default/{resource}/{name}"
        api = Api(self.peer.source.kubeconfig)
        api.headers = {"Impersonate-User": user, "Impersonate-Group": "nobody" if verb == "denied" else "system:masters"}
        labels = {"step": str(len(self.moments))}
        try:
            api.send("PATCH", path, {"metadata": {"labels": labels}}) if verb == "patch" else api.get(path)
        except Failure as error:
            assert verb == "denied" and ": 403 " in str(error), error
        if verb == "patch" and is_mirrored:
            until("the change arrives", lambda: self.peer.mirror.get(path)["metadata"].get("labels") == labels)
        self.moments.append(quiet_moment())
        # Without an audit record, a mirror cannot tell a patch from an update.
        verb = "update" if verb == "patch" else verb
        self.record.acts.append(Act("admin", verb, resource, "default", name, self.moments[-2], self.moments[-1], impersonated=user))

    def step(self) -> None:
        sort = self.rng.choices(list(WEIGHTS), list(WEIGHTS.values()))[0]
        if not sort.startswith("kill"):
            self.act(sort, is_mirrored=True)
            return
        earliest_gap = now(offset_s=-UNSAVED_S)
        self.peer.kill_mirror()
        for _ in range(self.rng.choice([1, 3])):
            self.act("patch", is_mirrored=False)
        if sort == "kill both":
            # The watch cache is lost, so the mirror lists again.
            with self.peer.apiserver_killed():
                time.sleep(1)
        self.peer.start_mirror(*FLAGS)
        time.sleep(2)
        self.record.holes.append(Hole(("update",), earliest_gap, now()))
        self.moments.append(quiet_moment())

    def judge_a_search(self) -> str:
        first = self.rng.randrange(len(self.moments) - 1)
        last = min(first + self.rng.choice([1, 2, 5, 1000]), len(self.moments) - 1)
        search = Search(
            verb=self.rng.choice(["update"] * 6 + ["read", "denied"]),
            resource=self.rng.choice(RESOURCES),
            namespace="default",
            name=self.rng.choice(["", *NAMES]),
            user=self.rng.choice(["", *USERS]),
            credential="",
            since=self.rng.choice([self.moments[first]] * 6 + [LONG_AGO, ""]),
            until=self.moments[last],
        )
        return self.record.judge(self.peer.mirror, search, [])


def main(program: str, seed: int, steps: int, searches: int) -> None:
    with start(program, AUDIT_RULES) as peer:
        history = History(peer, random.Random(seed))
        for _ in range(steps):
            history.step()
        time.sleep(AUTHORS_DELAY_S)
        verdicts = collections.Counter(history.judge_a_search() for _ in range(searches))
        print(f"seed {seed}: {len(history.record.acts)} acts, {len(history.record.holes) - 3} outages of the mirror; {dict(verdicts)}")
        assert verdicts["no caveat"] >= searches // 5


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))
