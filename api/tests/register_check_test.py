"""Plants errors in a correct record and in a healthy cluster's answers, and requires register_check.py to name each one and no other."""

import contextlib
import functools
import random
import tempfile
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

from lab.failure import Failure
from registers import damage, fault_run, faults, final_checks, kill_loop
from registers.checker import Anomaly, Verdict, check
from registers.cluster import Cluster
from registers.objects import BULK, CONFIG_MAPS, CUSTOM, SECRETS, Version
from registers.record import (
    EVERYTHING,
    Delete,
    Event,
    Get,
    List,
    Notification,
    Put,
    Record,
    Request,
    Watch,
)
from registers.server import Server
from registers.workload import Workload

TIER_A = {"reg": "y", "tier": "a"}
TIER_B = {"reg": "y", "tier": "b"}
FIRST = Version("r0", 10, "first")
SECOND = Version("r0", 20, "second")
OTHER = Version("r1", 30, "other")
SECRET = Version("secret0", 50, "secret")
CUSTOM_OBJECT = Version("custom0", 60, "custom")
KEPT = Version("bulk0", 70, "kept")
BEFORE_CHANGE = Version("bulk1", 71, "before")
CHANGED = Version("bulk1", 72, "changed")
DELETED = Version("bulk2", 73, "deleted")


def acknowledged(version: Version, start: float, expects: int | None = None) -> Request:
    code = 200 if expects else 201
    return Put(server="s1", start=start, end=start + 1, code=code, revision=version.revision, key=version.key, expects=expects, value=version.value, labels={})


class Story:
    """r0 is created, updated and deleted. r1 is created by a write that timed out. Then come a Secret, a custom object and bulk objects."""

    def __init__(self) -> None:
        self.create = Put(server="s1", start=1, end=2, code=201, revision=10, key="r0", expects=None, value="first", labels=TIER_A)
        self.update = Put(server="s2", start=3, end=6, code=200, revision=20, key="r0", expects=10, value="second", labels=TIER_B)
        self.overlapping_get = Get(server="s1", start=4, end=5, code=200, revision=10, key="r0", found=FIRST)
        self.conflict = Put(server="s1", start=7, end=8, code=409, key="r0", expects=10, value="refused", labels=TIER_A)
        self.get = Get(server="s2", start=7, end=8, code=200, revision=20, key="r0", found=SECOND)
        self.list = List(server="s1", start=7, end=8, code=200, revision=20, collection=CONFIG_MAPS, selector="reg", found=[SECOND])
        self.stale_list = List(server="s2", start=7, end=8, code=200, revision=10, collection=CONFIG_MAPS, selector="tier=a", found=[FIRST], may_be_stale=True)
        self.timed_out = Put(server="s1", start=9, end=10, key="r1", expects=None, value="other", labels=TIER_A)
        self.never_applied = Delete(server="s2", start=9, end=10, code=504, key="r0", expects=20)
        self.delete = Delete(server="s1", start=11, end=12, code=200, key="r0", expects=20)
        self.not_found = Delete(server="s2", start=13, end=14, code=404, key="r0", expects=20)
        seen = [Notification("ADDED", "r0", 10), Notification("DELETED", "r0", 20), Notification("ADDED", "r1", 30)]
        self.watch = Watch(CONFIG_MAPS, "tier=a", seen, positions=[1, 10, 20, 20, 30])

        self.create_secret = acknowledged(SECRET, start=15)
        self.create_custom = acknowledged(CUSTOM_OBJECT, start=17)
        self.get_secret = Get(server="s2", start=19, end=20, code=200, revision=50, key="secret0", found=SECRET)
        self.list_custom = List(server="s2", start=19, end=20, code=200, revision=60, collection=CUSTOM, selector=EVERYTHING, found=[CUSTOM_OBJECT])
        self.secret_watch = Watch(SECRETS, EVERYTHING, [Notification("ADDED", "secret0", 50)])

        self.create_kept = acknowledged(KEPT, start=21)
        self.change = acknowledged(CHANGED, start=25, expects=71)
        self.bulk_writes = [
            acknowledged(BEFORE_CHANGE, start=23),
            acknowledged(DELETED, start=27),
            Delete(server="s1", start=29, end=30, code=200, key="bulk2", expects=73),
            # These two timed out, and were never applied.
            Put(server="s1", start=31, end=32, key="bulk0", expects=70, value="unapplied", labels={}),
            Put(server="s1", start=31, end=32, key="bulk3", expects=None, value="unapplied", labels={}),
        ]
        self.last_list = List(server="s2", start=33, end=34, code=200, revision=74, collection=BULK, selector=EVERYTHING, found=[KEPT, CHANGED])

        order = [
            Event("ADDED", FIRST, TIER_A),
            Event("MODIFIED", SECOND, TIER_B),
            Event("ADDED", OTHER, TIER_A),
            Event("DELETED", SECOND._replace(revision=40), TIER_B),
            *(Event("ADDED", version, {}) for version in (SECRET, CUSTOM_OBJECT, KEPT, BEFORE_CHANGE)),
            Event("MODIFIED", CHANGED, {}),
            Event("ADDED", DELETED, {}),
            Event("DELETED", DELETED._replace(revision=74), {}),
        ]
        self.orders = {"s1": order, "s2": order[:]}

    def record(self) -> Record:
        writes = [self.create, self.update, self.conflict, self.timed_out, self.never_applied, self.delete, self.not_found]
        other_writes = [self.create_secret, self.create_custom, self.create_kept, self.change, *self.bulk_writes]
        reads = [self.overlapping_get, self.get, self.list, self.stale_list, self.get_secret, self.list_custom, self.last_list]
        return Record([*writes, *other_writes, *reads], [self.watch, self.secret_watch], self.orders)

    def forget(self, version: Version) -> None:
        """As if no server had ever applied the write."""
        for order in self.orders.values():
            order[:] = [event for event in order if event.version != version]
        self.last_list.found.remove(version)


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
    ("a bookmark goes back", lambda it: it.watch.positions.append(29), Anomaly.WATCH_WENT_BACK),
    ("a write that conflicted is applied", lambda it: change(it.timed_out, code=409, expects=5), Anomaly.UNEXPLAINED_EVENT),
    ("a write that got 503 is applied", lambda it: change(it.timed_out, code=503), Anomaly.UNEXPLAINED_EVENT),
    ("a write that got 507 is applied", lambda it: change(it.timed_out, code=507), Anomaly.UNEXPLAINED_EVENT),
    ("a get returns a value that was never stored", lambda it: change(it.get, found=SECOND._replace(value="refused")), Anomaly.WRONG_GET),
    ("a get returns a version beyond the last", lambda it: change(it.get_secret, found=SECRET._replace(revision=51), revision=51), Anomaly.WRONG_GET),
    ("a Secret is missing", lambda it: change(it.get_secret, code=404, found=None, revision=None), Anomaly.WRONG_GET),
    ("a watch of Secrets misses an event", lambda it: it.secret_watch.seen.pop(), Anomaly.WRONG_WATCH),
    ("a list of custom objects is stale", lambda it: change(it.list_custom, revision=50, found=[]), Anomaly.STALE_LIST),
    ("the custom resource is not served", lambda it: change(it.list_custom, code=404, revision=None, found=[]), Anomaly.MISSING_COLLECTION),
    ("a new name exists already", lambda it: change(it.bulk_writes[-1], code=409), Anomaly.FALSE_CONFLICT),
    ("a change does not find its object", lambda it: change(it.bulk_writes[-2], code=404), Anomaly.FALSE_NOT_FOUND),
    ("a creation is lost on every server", lambda it: it.forget(KEPT), Anomaly.LOST_WRITE),
    ("one server ends without a created object", lambda it: change(it.last_list, found=[CHANGED]), Anomaly.WRONG_LIST),
    ("one server ends without a change", lambda it: change(it.last_list, found=[KEPT, BEFORE_CHANGE]), Anomaly.WRONG_LIST),
    ("one server ends with a deleted object", lambda it: it.last_list.found.append(DELETED), Anomaly.WRONG_LIST),
    ("one server ends with a value that was never written", lambda it: change(it.last_list, found=[KEPT._replace(value="?"), CHANGED]), Anomaly.WRONG_LIST),
]


class Stage:
    """A healthy cluster without processes, whose answers a test can change."""

    def __init__(self, folder: Path) -> None:
        self.servers = [mock.create_autospec(Server, instance=True) for _ in range(3)]
        self.statuses: dict[Server, dict[str, Any]] = {}
        for number, server in enumerate(self.servers):
            change(server, name=f"s{number}", process=mock.Mock(returncode=1))
            server.has_exited.return_value = False
            server.reckon.side_effect = self.run_command
            self.statuses[server] = {"name": server.name, "revision": 9, "digest": "ab", "level": 2, "supportedLevel": 2, "archive": {"revision": 9}}
        self.last_status = self.statuses[self.servers[-1]]
        self.failing_command = ""
        self.lost_pods = 0
        self.takes_writes = True
        self.damaged_log = "segment 3 is corrupt"
        self.story = Story()
        self.kills = 15

        self.cluster = mock.create_autospec(Cluster, instance=True)
        change(self.cluster, folder=folder, members=self.servers, status=self.statuses.get, check_running=lambda: Cluster.check_running(self.cluster))
        self.cluster.leader.return_value = self.servers[0]
        self.cluster.request.return_value.code = 200

    def run_command(self, words: str) -> str:
        if self.failing_command and words.startswith(self.failing_command):
            raise Failure(f"reckon {words}")
        return ""

    def log(self, line: str) -> None:
        (self.cluster.folder / "s1.damaged-segment.log").write_text(f"started\n{line}\n")

    def check(self) -> None:
        """One fault that leaves a majority, and then the checks that end a run."""
        workload = mock.create_autospec(Workload, instance=True)
        change(workload, cluster=self.cluster, seed=1, shared=mock.Mock(), wait_for_write=functools.partial(Workload.wait_for_write, workload))
        workload.shared.last_write = {"s1": float("inf")} if self.takes_writes else {}
        run = fault_run.FaultRun(workload, upgrade_to=None)
        self.cluster.get.side_effect = lambda server, path: {"items": [{}] * (run.deployment.replicas - self.lost_pods)}
        run.inject(faults.isolate_leader)

        damage.check_exit_reason("s1", self.damaged_log)
        kill_loop.check_kill_count(self.kills, seconds=60)
        final_checks.check_write_counts(self.story.record(), least=1)
        final_checks.check_backup(self.cluster, revision=9)
        final_checks.check_servers(self.cluster)


# The last column is a part of the failure's message.
CLUSTER_ERRORS: list[tuple[str, Callable[[Stage], object], str]] = [
    ("the majority takes no write during a fault", lambda it: change(it, takes_writes=False), "waiting for a write on s0 or s1 or s2"),
    ("a pod is missing after a fault", lambda it: change(it, lost_pods=1), "it lists 1 pods, not 2"),
    ("a pod is left over after a fault", lambda it: change(it, lost_pods=-1), "it lists 3 pods, not 2"),
    ("a server is not ready after a fault", lambda it: change(it.cluster.is_ready, return_value=False), "s0 to be ready"),
    ("a server exits by itself", lambda it: change(it.servers[2].has_exited, return_value=True), "s2 has exited with 1"),
    ("a damaged server exits for another reason", lambda it: change(it, damaged_log="panicked"), "without reporting corruption"),
    ("the servers take too long to restart", lambda it: change(it, kills=14), "only 14 servers were killed"),
    ("no Secret is ever written", lambda it: change(it.story.create_secret, code=503), "secrets has only 0 acknowledged writes"),
    ("a server stays behind", lambda it: it.last_status.update(revision=8), "all servers to reach one revision"),
    ("a server has another digest", lambda it: it.last_status.update(digest="cd"), "digests differ"),
    ("a server stays at an old format level", lambda it: it.last_status.update(level=1), "the newest format level"),
    ("the history fails its verification", lambda it: change(it, failing_command="verify"), "reckon verify"),
    ("a replay differs", lambda it: change(it, failing_command="replay"), "reckon replay"),
    ("the archive stays behind", lambda it: it.statuses[it.servers[0]].update(archive={"revision": 8}), "the archive to reach revision 9"),
    ("the backup fails its verification", lambda it: change(it, failing_command="backup verify"), "reckon backup verify"),
    ("damage is reported as a rollback", lambda it: it.log("this server's disk was rolled back"), "false alarm"),
    ("a server reports divergence", lambda it: it.log("s1 has diverged from a majority"), "false alarm"),
]


class CheckerTest(unittest.TestCase):
    def test_a_correct_record_passes(self) -> None:
        self.assertEqual(check(Story().record()), Verdict(anomalies={}, allowed_stale_lists=1))

    def test_each_planted_error_is_named(self) -> None:
        for name, plant, anomaly in ERRORS:
            with self.subTest(name):
                story = Story()
                plant(story)
                self.assertEqual(list(check(story.record()).anomalies), [anomaly])

    def test_each_anomaly_is_planted(self) -> None:
        self.assertEqual({anomaly for _, _, anomaly in ERRORS}, set(Anomaly))


class ClusterChecksTest(unittest.TestCase):
    def setUp(self) -> None:
        """Sleeping only advances the clock, so that a wait runs out at once."""
        self.now = 0.0
        self.enterContext(mock.patch("time.monotonic", lambda: self.now))
        self.enterContext(mock.patch("time.sleep", lambda seconds: change(self, now=self.now + seconds)))
        self.enterContext(contextlib.redirect_stdout(None))

    def stage(self) -> Stage:
        return Stage(Path(self.enterContext(tempfile.TemporaryDirectory())))

    def test_a_healthy_cluster_passes_after_a_whole_fault(self) -> None:
        stage = self.stage()
        stage.log("segment 3 is corrupt")
        stage.check()
        self.assertEqual(self.now, fault_run.DURATION_S)

    def test_each_planted_error_is_named(self) -> None:
        for name, plant, message in CLUSTER_ERRORS:
            with self.subTest(name):
                stage = self.stage()
                plant(stage)
                self.assertRaisesRegex(Failure, message, stage.check)

    def test_a_round_has_every_fault(self) -> None:
        defined = {it for it in vars(faults).values() if getattr(it, "__annotations__", None) == {"scene": faults.Scene, "return": None}}
        self.assertEqual(set(fault_run.draw_round(random.Random(1), changes_members=True)), defined)


if __name__ == "__main__":
    unittest.main()
