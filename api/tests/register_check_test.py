"""Plants errors in a correct record, and requires the checker of register_check.py to name each one and no other."""

import unittest
from collections.abc import Callable

from registers.checker import Anomaly, Verdict, check
from registers.record import (
    Delete,
    Event,
    Get,
    List,
    Notification,
    Put,
    Record,
    Version,
    Watch,
)

TIER_A = {"reg": "y", "tier": "a"}
TIER_B = {"reg": "y", "tier": "b"}
FIRST = Version("r0", 10, "first")
SECOND = Version("r0", 20, "second")
OTHER = Version("r1", 30, "other")


class Story:
    """r0 is created, updated and deleted. r1 is created by a write that timed out."""

    def __init__(self) -> None:
        self.create = Put(server="s1", start=1, end=2, code=201, revision=10, key="r0", expects=None, value="first", labels=TIER_A)
        self.update = Put(server="s2", start=3, end=6, code=200, revision=20, key="r0", expects=10, value="second", labels=TIER_B)
        self.overlapping_get = Get(server="s1", start=4, end=5, code=200, revision=10, key="r0", found=FIRST)
        self.conflict = Put(server="s1", start=7, end=8, code=409, key="r0", expects=10, value="refused", labels=TIER_A)
        self.get = Get(server="s2", start=7, end=8, code=200, revision=20, key="r0", found=SECOND)
        self.list = List(server="s1", start=7, end=8, code=200, revision=20, selector="reg", found=[SECOND])
        self.stale_list = List(server="s2", start=7, end=8, code=200, revision=10, selector="tier=a", found=[FIRST], may_be_stale=True)
        self.timed_out = Put(server="s1", start=9, end=10, key="r1", expects=None, value="other", labels=TIER_A)
        self.never_applied = Delete(server="s2", start=9, end=10, code=503, key="r0", expects=20)
        self.delete = Delete(server="s1", start=11, end=12, code=200, key="r0", expects=20)
        self.not_found = Delete(server="s2", start=13, end=14, code=404, key="r0", expects=20)
        self.watch = Watch("tier=a", [Notification("ADDED", "r0", 10), Notification("DELETED", "r0", 20), Notification("ADDED", "r1", 30)])
        order = [
            Event("ADDED", FIRST, TIER_A),
            Event("MODIFIED", SECOND, TIER_B),
            Event("ADDED", OTHER, TIER_A),
            Event("DELETED", SECOND._replace(revision=40), TIER_B),
        ]
        self.orders = {"s1": order, "s2": order[:]}

    def check(self) -> Verdict:
        writes = [self.create, self.update, self.conflict, self.timed_out, self.never_applied, self.delete, self.not_found]
        reads = [self.overlapping_get, self.get, self.list, self.stale_list]
        return check(Record([*writes, *reads], [self.watch], self.orders))


def change(target: object, **fields: object) -> None:
    for name, value in fields.items():
        setattr(target, name, value)


ERRORS: list[tuple[str, Callable[[Story], object], Anomaly]] = [
    ("a server lacks an event", lambda it: it.orders["s2"].pop(), Anomaly.ORDERS_DIFFER),
    ("a refused write is applied", lambda it: change(it.timed_out, code=429), Anomaly.UNEXPLAINED_EVENT),
    ("a write is applied against its precondition", lambda it: change(it.timed_out, expects=5), Anomaly.UNEXPLAINED_EVENT),
    ("an event has other labels than its write", lambda it: change(it.timed_out, labels=TIER_B), Anomaly.UNEXPLAINED_EVENT),
    ("two writes win one swap", lambda it: change(it.conflict, code=200), Anomaly.LOST_WRITE),
    ("two deletions succeed", lambda it: change(it.never_applied, code=200, start=11, end=12), Anomaly.LOST_WRITE),
    ("a write is acknowledged with another revision", lambda it: change(it.update, revision=19), Anomaly.LOST_WRITE),
    ("a write is ordered before an earlier one", lambda it: change(it.timed_out, start=12.4, end=12.6), Anomaly.REORDERED_WRITE),
    ("a valid swap is refused", lambda it: change(it.conflict, expects=20), Anomaly.FALSE_CONFLICT),
    ("a register is not found before its deletion", lambda it: change(it.not_found, start=7, end=8), Anomaly.FALSE_NOT_FOUND),
    ("a get is stale", lambda it: change(it.get, found=FIRST, revision=10), Anomaly.WRONG_GET),
    ("a get misses a register", lambda it: change(it.get, code=404, found=None, revision=None), Anomaly.WRONG_GET),
    ("a get sees a deletion too early", lambda it: change(it.overlapping_get, code=404, found=None, revision=None), Anomaly.WRONG_GET),
    ("a get revives a deleted register", lambda it: change(it.get, start=13, end=14), Anomaly.WRONG_GET),
    ("a list lacks an item", lambda it: change(it.list, found=[]), Anomaly.WRONG_LIST),
    ("a list ignores its selector", lambda it: change(it.list, selector="tier=a"), Anomaly.WRONG_LIST),
    ("a list is stale", lambda it: change(it.stale_list, may_be_stale=False), Anomaly.STALE_LIST),
    ("a list has a later write", lambda it: change(it.stale_list, revision=30, found=[OTHER]), Anomaly.FUTURE_LIST),
    ("a watch misses an event", lambda it: it.watch.seen.pop(1), Anomaly.WRONG_WATCH),
    ("a watch misses the last event", lambda it: it.watch.seen.pop(), Anomaly.WRONG_WATCH),
    ("a watch repeats an event", lambda it: it.watch.seen.append(it.watch.seen[-1]), Anomaly.WRONG_WATCH),
]


class CheckerTest(unittest.TestCase):
    def test_a_correct_record_passes(self) -> None:
        self.assertEqual(Story().check(), Verdict(anomalies={}, allowed_stale_lists=1))

    def test_each_planted_error_is_named(self) -> None:
        for name, plant, anomaly in ERRORS:
            with self.subTest(name):
                story = Story()
                plant(story)
                self.assertEqual(list(story.check().anomalies), [anomaly])

    def test_each_anomaly_is_planted(self) -> None:
        self.assertEqual({anomaly for _, _, anomaly in ERRORS}, set(Anomaly))


if __name__ == "__main__":
    unittest.main()
