#!/usr/bin/env python3
"""Draws activity and faults, and compares drawn searches with its own record: drawn_searches.py RECKON SEED STEPS SEARCHES.

Each answer must equal that record or name what it lacks, and none may name a gap in a period that was recorded whole. It needs root.
"""

import collections
import contextlib
import random
import signal
import sys
import time
from pathlib import Path

from audited_server import SECRETS, Server, now, quiet_moment, server
from peer import launcher, wait_until
from search_record import Act, Hole, Record, Search

NAMES = ["a", "b", "c"]
POD = "shell"
ACCESSES = ("read", "exec", "denied")
WEIGHTS = {"read": 45, "update": 15, "exec": 8, "denied": 15, "revoke": 2, "restart": 3, "kill": 2, "toggle": 2}
ROUNDS = 10
# After these rounds, the older half of history is pruned.
PRUNING_ROUNDS = (6, 8)
# A horizon moves by no less.
HORIZON_STEP = 100


class History:
    def __init__(self, own: Server, rng: random.Random, stack: contextlib.ExitStack) -> None:
        self.server = own
        self.rng = rng
        self.record = Record()
        self.is_off = False
        self.started = now()
        own.start()
        for name in NAMES:
            own.admin.send("POST", SECRETS, {"metadata": {"name": name}, "stringData": {"key": "0"}})
        self.run_pod(stack)
        self.members = {name: own.user(name, "system:masters") for name in ["ann", "bob", "cat"]}
        self.strangers = {name: own.user(name) for name in ["dan", "eve"]}
        self.moments = [quiet_moment()]

    def run_pod(self, stack: contextlib.ExitStack) -> None:
        admin = self.server.admin
        admin.run("reckon token create agent >token 2>/dev/null; mkdir images; reckon demo-image shell:1 --to images")
        flags = ["--server=https://127.0.0.1:26443", "--token-file=token", "--data-dir=agent", "--images=images", "--name=node"]
        stack.callback(admin.run, "reckon agent --data-dir=agent --remove")
        stack.enter_context(launcher.running(Path("agent.log"), "reckon", "agent", *flags))
        admin.run(f"kubectl run {POD} --image reckon.local/shell:1 --image-pull-policy Never --command -- sh -c 'sleep 99999'")

    def step(self) -> None:
        sort = self.rng.choices(list(WEIGHTS), list(WEIGHTS.values()))[0]
        user = self.rng.choice(sorted(self.strangers if sort == "denied" else self.members))
        # A refusal is recorded without the object's name.
        name = {"denied": "", "exec": POD}.get(sort, self.rng.choice(NAMES))
        count = self.rng.choice([1, 1, 3])
        if sort in ("restart", "kill", "toggle"):
            self.restart(sort)
        elif sort == "revoke":
            self.server.admin.run(f"reckon certificate revoke user/{user}")
            self.members[user] = self.server.user(user, "system:masters")
        else:
            for _ in range(count):
                self.request(sort, user, name)
        self.moments.append(quiet_moment())
        # The answer to a patch has the Secret's values.
        verbs = {"read": ["read"], "update": ["update", "read"], "exec": ["exec"], "denied": ["denied"]}.get(sort, [])
        self.record.acts += [Act(user, verb, name, self.moments[-2], self.moments[-1]) for verb in verbs] * count

    def request(self, sort: str, user: str, name: str) -> None:
        if sort == "read":
            self.members[user].get(f"{SECRETS}/{name}")
        elif sort == "update":
            self.members[user].send("PATCH", f"{SECRETS}/{name}", {"stringData": {"key": str(self.rng.random())}})
        elif sort == "exec":
            command = f"kubectl exec {POD} -- sh -c :"
            wait_until("the agent is connected", lambda: self.server.admin.run(command) == "")
            self.members[user].run(command)
        else:
            try:
                self.strangers[user].get(f"{SECRETS}/a")
            except RuntimeError as error:
                assert ": 403 " in str(error), error
            else:
                raise AssertionError(f"{user} may read a Secret")

    def restart(self, sort: str) -> None:
        self.server.stop(signal.SIGKILL if sort == "kill" else signal.SIGTERM)
        was_off = self.is_off
        began = self.started
        self.started = now()
        self.is_off = was_off != (sort == "toggle")
        time.sleep(1)
        self.server.start(*["--no-access-history"] * self.is_off)
        if was_off or sort == "kill":
            self.record.holes.append(Hole(ACCESSES, began, now()))

    def prune(self) -> None:
        admin = self.server.admin
        revision = admin.get("/reckon/v1/revision")["revision"]
        before = admin.get("/reckon/v1/changes?limit=1")["horizon"]
        kept = revision - max(revision // 2, before + HORIZON_STEP)
        admin.run(f"reckon retention set --all {kept} --yes")
        wait_until("history is pruned", lambda: admin.get("/reckon/v1/changes?limit=1")["horizon"] > before)
        admin.run("reckon retention set --all forever")
        horizon = admin.get("/reckon/v1/changes?limit=1")["horizon"]
        first = admin.get(f"/reckon/v1/events?from={horizon + 1}&limit=1")["items"][0]
        self.record.holes.append(Hole((*ACCESSES, "update"), "", first["time"]))
        self.moments.append(quiet_moment())

    def judge_a_search(self) -> str:
        verb = self.rng.choice(["read", "read", "update", "exec", "denied"])
        first = self.rng.randrange(len(self.moments) - 1)
        last = min(first + self.rng.choice([1, 3, 10, 1000]), len(self.moments) - 1)
        user = self.rng.choice(["", *(self.strangers if verb == "denied" else self.members)])
        name = self.rng.choice({"denied": [""], "exec": ["", POD]}.get(verb, ["", *NAMES]))
        search = Search(verb, "pods" if verb == "exec" else "secrets", user, name, self.moments[first], self.moments[last])
        return self.record.judge(self.server.admin, search, [Hole(ACCESSES, self.started, now())] * self.is_off)


def main(program: str, seed: int, steps: int, searches: int) -> None:
    with server(program) as own, contextlib.ExitStack() as stack:
        history = History(own, random.Random(seed), stack)
        verdicts: collections.Counter[str] = collections.Counter()
        for number in range(ROUNDS):
            for _ in range(steps // ROUNDS):
                history.step()
            if number in PRUNING_ROUNDS:
                history.prune()
            verdicts.update(history.judge_a_search() for _ in range(searches // ROUNDS))
        print(f"seed {seed}: {len(history.record.acts)} acts, {len(history.record.holes)} periods that were not recorded whole; {dict(verdicts)}")
        assert verdicts["equal"] >= searches // 5


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))
