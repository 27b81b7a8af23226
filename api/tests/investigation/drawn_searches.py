#!/usr/bin/env python3
"""Draws activity and faults, and compares drawn searches with its own record: drawn_searches.py RECKON SEED STEPS SEARCHES.

Each answer must equal that record or name what it lacks, and none may name a gap in a period that was recorded whole.
"""

import collections
import random
import signal
import sys
import time
import urllib.parse
from dataclasses import dataclass

from audited_server import SECRETS, Server, now, quiet_moment, server
from peer import Json

NAMES = ["a", "b", "c"]


@dataclass(frozen=True)
class Act:
    user: str
    verb: str
    name: str
    # It happened between two moments.
    after: str
    before: str


@dataclass(frozen=True)
class Search:
    verb: str
    user: str
    name: str
    since: str
    until: str

    def matches(self, act: Act) -> bool:
        return act.verb == self.verb and self.user in ("", act.user) and self.name in ("", act.name)


class History:
    def __init__(self, own: Server, rng: random.Random) -> None:
        self.server, self.rng = own, rng
        self.acts: list[Act] = []
        # The periods in which accesses may have been lost, or were not recorded.
        self.holes: list[tuple[str, str]] = []
        self.is_off = False
        self.started = now()
        own.start()
        for name in NAMES:
            own.admin.send("POST", SECRETS, {"metadata": {"name": name}, "stringData": {"key": "0"}})
        self.members = {name: own.user(name, "system:masters") for name in ["ann", "bob", "cat"]}
        self.strangers = {name: own.user(name) for name in ["dan", "eve"]}
        self.moments = [quiet_moment()]

    def step(self) -> None:
        sort = self.rng.choices(["read", "update", "denied", "revoke", "restart", "kill", "toggle"], [50, 15, 15, 2, 3, 2, 3])[0]
        user, name = self.rng.choice(sorted(self.strangers if sort == "denied" else self.members)), self.rng.choice(NAMES)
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
        # The answer to a patch has the Secret's values. A refusal is recorded without the object's name.
        verbs = {"read": ["read"], "update": ["update", "read"], "denied": ["denied"]}.get(sort, [])
        self.acts += [Act(user, verb, "" if verb == "denied" else name, *self.moments[-2:]) for verb in verbs] * count

    def request(self, sort: str, user: str, name: str) -> None:
        if sort == "read":
            self.members[user].get(f"{SECRETS}/{name}")
        elif sort == "update":
            self.members[user].send("PATCH", f"{SECRETS}/{name}", {"stringData": {"key": str(self.rng.random())}})
        else:
            try:
                self.strangers[user].get(f"{SECRETS}/{name}")
            except RuntimeError as error:
                assert ": 403 " in str(error), error
            else:
                raise AssertionError(f"{user} may read a Secret")

    def restart(self, sort: str) -> None:
        self.server.stop(signal.SIGKILL if sort == "kill" else signal.SIGTERM)
        was_off, began, self.started = self.is_off, self.started, now()
        self.is_off = was_off != (sort == "toggle")
        time.sleep(1)
        self.server.start(*["--no-access-history"] * self.is_off)
        if was_off or sort == "kill":
            self.holes.append((began, now()))

    def draw_search(self) -> Search:
        verb = self.rng.choice(["read", "read", "update", "denied"])
        first = self.rng.randrange(len(self.moments) - 1)
        last = min(first + self.rng.choice([1, 3, 10, 1000]), len(self.moments) - 1)
        user = self.rng.choice(["", *(self.strangers if verb == "denied" else self.members)])
        return Search(verb, user, "" if verb == "denied" else self.rng.choice(["", *NAMES]), self.moments[first], self.moments[last])

    def ask(self, search: Search) -> tuple[list[Json], list[Json]]:
        query = vars(search) | {"resource": "secrets", "namespace": "default", "happened": "true", "limit": "1000"}
        items, unseen, token = [], [], ""
        while token is not None:
            page = self.server.admin.get("/reckon/v1/changes?" + urllib.parse.urlencode(query | {"continue": token}))
            items, unseen, token = items + page["items"], unseen + page.get("unseen", []), page.get("continue")
        return [it for it in items if it["verb"] != "gap" and it["actor"]["name"] != "admin"], unseen

    def judge(self, search: Search) -> str:
        items, unseen = self.ask(search)
        acts = [it for it in self.acts if search.matches(it)]
        for item in items:
            period = item.get("sourceTime") or {"earliest": item["time"], "latest": item["time"]}
            own = [it for it in acts if (it.user, it.name) == (item["actor"]["name"], item["key"]["name"])]
            assert all(any(it.after < end < it.before for it in own) for end in period.values()), f"{search} has a false time: {item}"
            assert period["earliest"] <= search.until and period["latest"] >= search.since, f"{search} has a record from outside: {item}"
            most = sum(it.after < period["latest"] and it.before > period["earliest"] for it in own)
            assert item.get("access", {}).get("count", 1) <= most, f"{search} has a false count: {item}"
        holes = self.holes + [(self.started, now())] * self.is_off
        if unseen:
            is_whole = search.verb == "update" or not any(start <= search.until and end >= search.since for start, end in holes)
            assert not is_whole, f"{search} claims a gap in a period that was recorded whole: {unseen}"
            return "named a gap"
        found: collections.Counter[tuple[str, str]] = collections.Counter()
        for item in items:
            found[item["actor"]["name"], item["key"]["name"]] += item.get("access", {}).get("count", 1)
        lacking = collections.Counter((it.user, it.name) for it in acts if search.since <= it.after and it.before <= search.until) - found
        assert not lacking, f"{search} lacks {lacking}, and does not say so"
        return "equal"


def main(program: str, seed: int, steps: int, searches: int) -> None:
    with server(program) as own:
        history = History(own, random.Random(seed))
        verdicts: collections.Counter[str] = collections.Counter()
        rounds = 10
        for _ in range(rounds):
            for _ in range(steps // rounds):
                history.step()
            verdicts.update(history.judge(history.draw_search()) for _ in range(searches // rounds))
        print(f"seed {seed}: {len(history.acts)} acts, {len(history.holes)} periods that were not recorded whole; {dict(verdicts)}")
        assert verdicts["equal"] >= searches // 5


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))
