"""A generator's own record of what it sent and what came back, by which it judges a search of history and the coverage that it states."""

import sys
import urllib.parse
from dataclasses import dataclass, field
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab.api import Api, Json
from lab.failure import Failure

CHANGES = ("create", "update", "patch", "delete")
ACCESSES = ("read", "exec", "issue", "denied")
STRANGER = "system:anonymous"
LONG_AGO = "2020-01-01T00:00:00.000Z"
PRUNED = [{"reason": "pruned", "what": "the search failed with 410"}]


@dataclass(frozen=True)
class Act:
    """One request with one object, under the verb that history would give it."""

    sender: str
    verb: str
    resource: str
    namespace: str
    # Empty for a refusal, which is recorded without it.
    name: str
    # It happened between two moments.
    after: str
    before: str
    impersonated: str = ""
    credential: str = ""

    def places(self) -> list[tuple[str, ...]]:
        """A service account's refusal is found under the account too."""
        keys: list[tuple[str, ...]] = [(self.resource, self.namespace, self.name)]
        if self.verb == "denied" and self.sender.startswith("system:serviceaccount:"):
            keys.append(("serviceaccounts", *self.sender.split(":")[2:]))
        return keys

    def sort(self) -> str:
        if self.verb in CHANGES:
            return "changes"
        if self.verb == "read":
            return "secretReads" if self.resource == "secrets" else "other reads"
        if self.verb == "denied":
            return "refusals of strangers" if self.sender == STRANGER else "refusals"
        return self.verb


@dataclass(frozen=True)
class Search:
    """An empty filter stands for all."""

    verb: str
    resource: str
    namespace: str
    name: str
    user: str
    credential: str
    since: str
    until: str

    def matches(self, act: Act) -> bool:
        wanted = (self.resource, self.namespace, self.name)
        return (
            act.verb == self.verb
            and any(all(one in ("", part) for one, part in zip(wanted, key, strict=True)) for key in act.places())
            and self.user in ("", act.sender, act.impersonated)
            and self.credential in ("", act.credential)
        )

    def asks_for_the_unrecorded(self) -> bool:
        return (self.verb == "read" and self.resource != "secrets") or (self.verb == "denied" and self.user == STRANGER)


@dataclass(frozen=True)
class Hole:
    """A period in which acts with these verbs may have been lost, or were not recorded."""

    verbs: tuple[str, ...]
    start: str
    end: str
    # Only their authors are missing, and only for this resource.
    authors_of: str = ""

    def touches(self, search: Search) -> bool:
        if self.authors_of and not (search.user and search.resource in ("", self.authors_of)):
            return False
        return search.verb in self.verbs and self.start <= search.until and self.end >= search.since


@dataclass
class Answer:
    items: list[Json] = field(default_factory=list)
    unseen: list[Json] = field(default_factory=list)
    searched: list[Json] = field(default_factory=list)

    def covers(self, act: Act) -> bool:
        lacks_authors = any("author is unknown" in it["what"] for it in self.unseen)
        for part in self.searched:
            sort = "changes" if part["records"] == "attributedChanges" and not lacks_authors else part["records"]
            is_in_gap = any(gap["earliest"] <= act.before and act.after <= gap["latest"] for gap in part.get("gaps", []))
            if sort == act.sort() and (part["from"] or "") <= act.after and act.before <= part["to"] and not is_in_gap:
                return True
        return False


@dataclass
class Record:
    acts: list[Act] = field(default_factory=list)
    holes: list[Hole] = field(default_factory=list)

    def judge(self, api: Api, search: Search, open_holes: list[Hole]) -> str:
        """Fails unless each matching act is in the answer or outside its stated coverage, and if it has a caveat without a cause."""
        answer = ask(api, search)
        acts = [it for it in self.acts if search.matches(it)]
        for item in answer.items:
            check_item(search, item, acts)

        inside = [it for it in acts if search.since <= it.after and it.before <= search.until]
        for act in unlisted(sorted(inside, key=lambda it: not answer.covers(it)), answer.items):
            assert not answer.covers(act), f"{search} lacks {act}, and states {answer.searched}"
            # The stated sort of refusals already leaves strangers out.
            assert answer.unseen or act.sender == STRANGER, f"{search} lacks {act}, and has no caveat"

        if search.asks_for_the_unrecorded():
            assert answer.unseen, f"{search} asks for what is never recorded, and has no caveat"
            return "never recorded"
        if answer.unseen:
            assert any(hole.touches(search) for hole in self.holes + open_holes), f"{search} claims a gap in a period that was recorded whole: {answer.unseen}"
            return "caveat"
        uncovered = [it for it in inside if not answer.covers(it) and it.sender != STRANGER]
        assert not uncovered, f"{search} states {answer.searched} without a caveat, which leaves out {uncovered}"
        return "no caveat"


def ask(api: Api, search: Search) -> Answer:
    query = vars(search) | {"happened": "true", "limit": "1000"}
    answer = Answer()
    token: str | None = ""
    while token is not None:
        try:
            page = api.get("/reckon/v1/changes?" + urllib.parse.urlencode(query | {"continue": token}))
        except Failure as error:
            if ": 410 " not in str(error):
                raise
            return Answer(unseen=PRUNED)
        if not token:
            answer.searched = page["coverage"]["searched"]
        answer.items += [it for it in page["items"] if is_drawn(it)]
        answer.unseen += page.get("unseen", [])
        token = page.get("continue")
    return answer


def is_drawn(item: Json) -> bool:
    """The administrator sets the cluster up, and the node runs the pod."""
    actor = item["actor"]
    is_setup = actor["name"] == "admin" or actor["name"].startswith("system:node:") or item.get("baseline", False)
    return item["verb"] != "gap" and actor["kind"] == "user" and not is_setup


def period_of(item: Json) -> tuple[str, str]:
    period = item.get("sourceTime") or {"earliest": item["time"], "latest": item["time"]}
    return period["earliest"], period["latest"]


def describes(item: Json, act: Act) -> bool:
    actor, key = item["actor"], item["key"]
    first, last = period_of(item)
    senders = (actor["impersonator"], actor["name"]) if actor.get("impersonator") else (actor["name"], "")
    is_sender = senders == (act.sender, act.impersonated) and actor.get("credential", "") == act.credential
    # A mirror may not know who made a change.
    is_unattributed = "certainty" in actor and not actor["name"]
    is_object = (key["resource"], key["namespace"], key["name"]) in act.places()
    if asked := item.get("access", {}).get("refusal"):
        is_object = is_object and (asked["resource"], asked["namespace"]) == (act.resource, act.namespace)
    return is_object and (is_sender or is_unattributed) and act.after < last and act.before > first


def unlisted(acts: list[Act], items: list[Json]) -> list[Act]:
    """Each item accounts for as many acts as it counts."""
    left = [item.get("access", {}).get("count", 1) for item in items]
    lacking = []
    for act in acts:
        candidates = [index for index, item in enumerate(items) if left[index] and describes(item, act)]
        if candidates:
            left[min(candidates, key=lambda index: period_of(items[index])[1])] -= 1
        else:
            lacking.append(act)
    return lacking


def check_item(search: Search, item: Json, acts: list[Act]) -> None:
    first, last = period_of(item)
    assert first <= search.until and last >= search.since, f"{search} has a record from outside: {item}"
    own = [it for it in acts if describes(item, it)]
    assert item.get("access", {}).get("count", 1) <= len(own), f"{search} has a false record or count: {item}"
    if "access" in item:
        assert all(any(it.after < end < it.before for it in own) for end in (first, last)), f"{search} has a false time: {item}"
