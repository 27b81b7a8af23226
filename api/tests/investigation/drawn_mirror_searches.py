#!/usr/bin/env python3
"""Like drawn_searches.py, on a mirror of a real kube-apiserver: drawn_mirror_searches.py RECKON SEED STEPS SEARCHES."""

import collections
import random
import sys
import time

from audited_server import SECRETS, now, quiet_moment
from peer import Api, Peer, start, wait_until
from search_record import Act, Hole, Record, Search

NAMES = ["a", "b", "c"]
USERS = ["ann", "bob"]
WEIGHTS = {"update": 12, "read": 3, "kill the mirror": 2, "kill both": 1}
FLAGS = ("admin.kubeconfig", "--audit-log=audit.log")
# An author arrives by the audit log, after the change.
AUTHORS_DELAY_S = 8


class History:
    def __init__(self, peer: Peer, rng: random.Random) -> None:
        self.peer = peer
        self.rng = rng
        self.record = Record(holes=[Hole(("read",), "", "9")])
        for name in NAMES:
            peer.source.send("POST", SECRETS, {"metadata": {"name": name}})
        peer.start_mirror(*FLAGS)
        time.sleep(2)
        self.moments = [quiet_moment()]

    def act(self, verb: str, is_mirrored: bool) -> None:
        user = self.rng.choice(USERS)
        path = f"{SECRETS}/{self.rng.choice(NAMES)}"
        api = Api(self.peer.source.kubeconfig)
        api.headers = {"Impersonate-User": user, "Impersonate-Group": "system:masters"}
        labels = {"step": str(len(self.moments))}
        answer = api.send("PATCH", path, {"metadata": {"labels": labels}}) if verb == "update" else api.get(path)
        if verb == "update" and is_mirrored:
            wait_until("the change arrives", lambda: self.peer.mirror.get(path)["metadata"].get("labels") == labels)
        self.moments.append(quiet_moment())
        self.record.acts.append(Act(user, verb, answer["metadata"]["name"], self.moments[-2], self.moments[-1]))

    def step(self) -> None:
        sort = self.rng.choices(list(WEIGHTS), list(WEIGHTS.values()))[0]
        if not sort.startswith("kill"):
            self.act(sort, is_mirrored=True)
            return
        # A mirror that is killed does not know when it last heard of its source, and so dates its gap from its last record.
        last_heard = next((it.after for it in reversed(self.record.acts) if it.verb == "update"), "")
        self.peer.kill_mirror()
        for _ in range(self.rng.choice([1, 3])):
            self.act("update", is_mirrored=False)
        if sort == "kill both":
            # The watch cache is lost, so the mirror lists again.
            with self.peer.apiserver_killed():
                time.sleep(1)
        self.peer.start_mirror(*FLAGS)
        time.sleep(2)
        self.record.holes.append(Hole(("update",), last_heard, now()))
        self.moments.append(quiet_moment())

    def judge_a_search(self) -> str:
        first = self.rng.randrange(len(self.moments) - 1)
        last = min(first + self.rng.choice([1, 2, 5, 1000]), len(self.moments) - 1)
        verb = self.rng.choice(["update"] * 5 + ["read"])
        search = Search(verb, "secrets", self.rng.choice(["", *USERS]), self.rng.choice(["", *NAMES]), self.moments[first], self.moments[last])
        return self.record.judge(self.peer.mirror, search, [])


def main(program: str, seed: int, steps: int, searches: int) -> None:
    with start(program, [{"level": "Metadata", "users": ["admin"]}]) as peer:
        history = History(peer, random.Random(seed))
        for _ in range(steps):
            history.step()
        time.sleep(AUTHORS_DELAY_S)
        verdicts = collections.Counter(history.judge_a_search() for _ in range(searches))
        print(f"seed {seed}: {len(history.record.acts)} acts, {len(history.record.holes) - 1} outages of the mirror; {dict(verdicts)}")
        assert verdicts["equal"] >= searches // 5


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))
