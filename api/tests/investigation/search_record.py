"""A generator's own record of what happened, by which it judges a search of history."""

import collections
import urllib.parse
from dataclasses import dataclass, field

from audited_server import Api
from peer import Json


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
    resource: str
    user: str
    name: str
    since: str
    until: str

    def matches(self, act: Act) -> bool:
        return act.verb == self.verb and self.user in ("", act.user) and self.name in ("", act.name)


@dataclass(frozen=True)
class Hole:
    """A period in which acts with these verbs may have been lost, or were not recorded."""

    verbs: tuple[str, ...]
    start: str
    end: str

    def touches(self, search: Search) -> bool:
        return search.verb in self.verbs and self.start <= search.until and self.end >= search.since


@dataclass
class Record:
    acts: list[Act] = field(default_factory=list)
    holes: list[Hole] = field(default_factory=list)

    def judge(self, api: Api, search: Search, open_holes: list[Hole]) -> str:
        """Fails unless the answer equals the record or names what it lacks, and if it names a gap where there is none."""
        items, unseen = ask(api, search)
        acts = [it for it in self.acts if search.matches(it)]
        for item in items:
            check_item(search, item, acts)
        if unseen:
            assert any(hole.touches(search) for hole in self.holes + open_holes), f"{search} claims a gap in a period that was recorded whole: {unseen}"
            return "named a gap"
        found: collections.Counter[tuple[str, str]] = collections.Counter()
        for item in items:
            found[item["actor"]["name"], item["key"]["name"]] += item.get("access", {}).get("count", 1)
        inside = [it for it in acts if search.since <= it.after and it.before <= search.until]
        lacking = collections.Counter((it.user, it.name) for it in inside) - found
        assert not lacking, f"{search} lacks {lacking}, and does not say so"
        return "equal"


def ask(api: Api, search: Search) -> tuple[list[Json], list[Json]]:
    query = vars(search) | {"namespace": "default", "happened": "true", "limit": "1000"}
    items: list[Json] = []
    unseen: list[Json] = []
    token: str | None = ""
    while token is not None:
        try:
            page = api.get("/reckon/v1/changes?" + urllib.parse.urlencode(query | {"continue": token}))
        except RuntimeError as error:
            if ": 410 " not in str(error):
                raise
            return [], [{"reason": "pruned", "what": str(error)}]
        items += page["items"]
        unseen += page.get("unseen", [])
        token = page.get("continue")
    by_users = [it for it in items if it["verb"] != "gap" and it["actor"]["kind"] == "user"]
    return [it for it in by_users if it["actor"]["name"] != "admin"], unseen


def check_item(search: Search, item: Json, acts: list[Act]) -> None:
    period = item.get("sourceTime") or {"earliest": item["time"], "latest": item["time"]}
    assert period["earliest"] <= search.until and period["latest"] >= search.since, f"{search} has a record from outside: {item}"
    # A mirror may not know who made a change that it found after a gap, and then gives the whole gap as its time.
    is_found = item["intent"] == "Listed"
    own = [it for it in acts if it.name == item["key"]["name"] and (it.user == item["actor"]["name"] or (is_found and not item["actor"]["name"]))]
    most = sum(it.after < period["latest"] and it.before > period["earliest"] for it in own)
    assert item.get("access", {}).get("count", 1) <= most, f"{search} has a false record or count: {item}"
    if "access" in item:
        assert all(any(it.after < end < it.before for it in own) for end in period.values()), f"{search} has a false time: {item}"
