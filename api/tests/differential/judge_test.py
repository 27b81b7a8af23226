"""Plants faults in records of correct cases, and requires the invariants to name each. Then checks how the judge counts its cases, and what depends on its peer."""

import contextlib
import copy
import io
import unittest
from pathlib import Path
from unittest import mock

import accepted
import control_planes
import invariants
import new_fields
import report
from case import Case, pod_spec, pod_status
from cluster import Change, Json
from judge import Judge
from record import Record, Request
from result import Result

LABELS = {"app": "a"}


class Story:
    """Writes a record, one revision at a time. An object's uid is its kind and its name."""

    def __init__(self) -> None:
        self.record = Record([])
        self.objects: dict[str, Json] = {}

    def change(self, obj: Json, is_removal: bool = False) -> str:
        self.objects[obj["metadata"]["uid"]] = obj
        self.record.changes.append(Change(len(self.record.changes) + 1, copy.deepcopy(obj), is_removal))
        return str(obj["metadata"]["uid"])

    def put(self, kind: str, name: str, owner: str = "", **fields: Json) -> str:
        references = [{"kind": owner.split("/")[0], "name": owner.split("/")[1], "uid": owner, "controller": True}] if owner else []
        return self.change({"kind": kind, "metadata": {"name": name, "uid": f"{kind}/{name}", "labels": LABELS, "ownerReferences": references}} | fields)

    def ask(self, kind: str, **spec: Json) -> str:
        """The case writes the object `a`. Reckon stores an empty spec, which the invariants must not read."""
        uid = self.put(kind, "a", spec={})
        template = {"template": {"spec": {"containers": [{"image": "v2"}]}}}
        self.record.requests.append(Request(len(self.record.changes), self.objects[uid] | {"spec": template | spec}))
        return uid

    def pod(self, name: str, owner: str, image: str = "v1", state: str = "available", node: str = "n0") -> str:
        term = {"matchFields": [{"values": [node]}]}
        affinity = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}}
        return self.put("Pod", name, owner, spec={"containers": [{"image": image}], "affinity": affinity}, status=pod_status(state, 0, 0))

    def remove(self, *uids: str) -> None:
        for uid in uids:
            self.change(self.objects[uid], is_removal=True)

    def stateful_set(self, replicas: int = 2, deleted: str = "Retain", scaled: str = "Retain", **strategy: Json) -> str:
        return self.ask(
            "StatefulSet",
            replicas=replicas,
            updateStrategy={"type": "RollingUpdate"} | strategy,
            volumeClaimTemplates=[{"metadata": {"name": "d"}}],
            persistentVolumeClaimRetentionPolicy={"whenDeleted": deleted, "whenScaled": scaled},
        )

    def claim(self, owner: str = "") -> str:
        return self.put("PersistentVolumeClaim", "d-a-1", owner)

    def deployment(self, surge: int | str, unavailable: int | str) -> list[str]:
        """Gives its four pods, which are outdated."""
        owner = self.ask("Deployment", replicas=4, strategy={"type": "RollingUpdate", "rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}})
        old = self.put("ReplicaSet", "a-old", owner, spec={"replicas": 4})
        return [self.pod(f"p{number}", old) for number in range(4)]

    def daemon_set(self, **limits: Json) -> list[str]:
        """Gives its three pods, which are outdated."""
        owner = self.ask("DaemonSet", updateStrategy={"type": "RollingUpdate", "rollingUpdate": limits})
        for number in range(3):
            self.put("Node", f"n{number}", spec={})
        return [self.pod(f"p{number}", owner, node=f"n{number}") for number in range(3)]


class InvariantsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.story = Story()

    def expect(self, *starts: str) -> None:
        found = invariants.breaches(self.story.record)
        self.assertEqual(len(found), len(starts), found)
        for breach, start in zip(found, starts):
            self.assertTrue(breach.startswith(start), breach)

    def test_a_set_owns_no_retained_claim_even_for_a_moment(self) -> None:
        self.story.claim(self.story.stateful_set())
        self.story.claim()
        self.expect("the retained claim d-a-1 is owned by StatefulSet a")

    def test_a_set_gives_up_its_claims_after_a_change_to_retain(self) -> None:
        self.story.claim(self.story.stateful_set(deleted="Delete"))
        self.expect()
        self.story.stateful_set()
        self.expect("the retained claim d-a-1 is owned by StatefulSet a")
        self.story.claim()
        self.expect()

    def test_only_a_surplus_pod_owns_its_claim(self) -> None:
        pod = self.story.pod("a-1", self.story.stateful_set(scaled="Delete"))
        self.story.stateful_set(replicas=1, scaled="Delete")
        self.story.remove(pod, self.story.claim(pod))
        self.expect()
        self.story.claim(self.story.pod("a-1", self.story.stateful_set(scaled="Delete")))
        self.expect("the retained claim d-a-1 is owned by Pod a-1")

    def test_a_claim_without_an_owner_is_not_deleted(self) -> None:
        self.story.remove(self.story.stateful_set(), self.story.claim())
        self.expect("the retained claim d-a-1 was deleted")

    def test_a_claim_goes_with_its_set_unless_it_was_orphaned(self) -> None:
        owner = self.story.stateful_set(deleted="Delete")
        self.story.remove(owner, self.story.claim(owner))
        self.expect()
        self.story.record.orphaning.add(owner)
        self.expect("the retained claim d-a-1 was deleted")

    def test_a_deployment_keeps_its_minimum_of_available_pods(self) -> None:
        pods = self.story.deployment(surge=1, unavailable="49%")
        self.story.remove(pods[0])
        self.expect()
        self.story.remove(pods[1])
        self.expect("Deployment a lost the available pod p1")
        self.story.record.deleted.add(pods[1])
        self.expect()

    def test_a_stateful_set_replaces_one_pod_at_a_time_above_its_partition(self) -> None:
        owner = self.story.stateful_set(replicas=3, rollingUpdate={"partition": 1})
        pods = [self.story.pod(f"a-{number}", owner) for number in range(3)]
        self.story.remove(pods[2])
        self.expect()
        self.story.remove(pods[1])
        self.expect("StatefulSet a lost the available pod a-1")
        for number in (1, 2):
            self.story.pod(f"a-{number}", owner, "v2")
        self.story.remove(pods[0])
        self.expect("StatefulSet a lost the available pod a-1", "StatefulSet a lost the available pod a-0")

    def test_a_stateful_set_recreates_only_outdated_pods(self) -> None:
        owner = self.story.ask("StatefulSet", replicas=3, updateStrategy={"type": "Recreate"})
        pods = [self.story.pod("a-0", owner), self.story.pod("a-1", owner), self.story.pod("a-2", owner, "v2")]
        for pod in pods[:2]:
            self.story.remove(pod)
        self.expect()
        self.story.remove(pods[2])
        self.expect("StatefulSet a lost the available pod a-2")

    def test_a_daemon_set_leaves_few_nodes_without_a_pod(self) -> None:
        pods = self.story.daemon_set(maxUnavailable="34%")
        self.story.remove(pods[0], pods[1])
        self.expect()
        self.story.remove(pods[2])
        self.expect("DaemonSet a lost the available pod p2")

    def test_a_surge_has_one_more_pod_which_is_available_first(self) -> None:
        pods = self.story.daemon_set(maxSurge=3, maxUnavailable=0)
        self.story.pod("q0", "DaemonSet/a", "v2", node="n0")
        self.story.pod("q1", "DaemonSet/a", "v2", "unready", node="n1")
        self.story.remove(pods[0])
        self.expect()
        self.story.pod("r1", "DaemonSet/a", "v2", "unready", node="n1")
        self.story.remove(pods[1])
        self.expect("DaemonSet a created more pods", "DaemonSet a lost the available pod p1")

    def test_no_eviction_breaks_a_budget(self) -> None:
        for limit in ({"minAvailable": 3}, {"minAvailable": "51%"}, {"maxUnavailable": 1}):
            self.story = Story()
            pods = self.story.deployment(surge=1, unavailable=1)
            self.story.ask("PodDisruptionBudget", selector={"matchLabels": LABELS}, **limit)
            self.story.record.evicted.update(pods)
            self.story.remove(pods[0])
            self.expect()
            self.story.remove(pods[1])
            self.expect("the eviction of p1 left 2 ready pods, and the budget a needs 3")

    def test_a_pod_that_its_controller_has_released_still_counts(self) -> None:
        owner = self.story.ask("ReplicaSet", replicas=1)
        self.story.pod("p0", owner)
        released = self.story.pod("p0", "")
        self.story.pod("p1", owner)
        self.expect("ReplicaSet a created more pods than its spec allows")
        self.story.record.relabelled.add(released)
        self.expect()

    def test_no_device_is_overcommitted(self) -> None:
        def allocate(claim: str, device: str, **share: Json) -> str:
            results = [{"pool": "p", "device": device} | share]
            return self.story.put("ResourceClaim", claim, status={"allocation": {"devices": {"results": results}}})

        consumed = {"consumesCounters": [{"counterSet": "gpu", "counters": {"memory": {"value": "1Gi"}}}]}
        shared = {"name": "shared", "allowMultipleAllocations": True, "capacity": {"cores": {"value": "1"}}}
        sets = [{"name": "gpu", "counters": {"memory": {"value": "1536Mi"}}}]
        self.story.ask("ResourceSlice", pool={"name": "p"}, sharedCounters=sets, devices=[shared | consumed, {"name": "whole"} | consumed])
        for claim in "ab":
            allocate(claim, "shared", shareID=claim, consumedCapacity={"cores": "500m"})
        self.expect()

        self.story.remove(allocate("c", "shared", shareID="a", consumedCapacity={"cores": "1m"}))
        allocate("d", "whole")
        allocate("e", "whole")
        self.expect("the shares of the device", "the capacity cores", "the counter gpu/memory", "the device whole is given out twice")

    def test_a_rollout_keeps_to_its_surge(self) -> None:
        self.story.deployment(surge="1%", unavailable=0)
        self.story.pod("q0", self.story.put("ReplicaSet", "a-new", "Deployment/a", spec={"replicas": 1}))
        self.expect()
        self.story.pod("q1", self.story.put("ReplicaSet", "a-new", "Deployment/a", spec={"replicas": 2}))
        self.expect("Deployment a created more pods than its strategy allows")


class CountingTest(unittest.TestCase):
    def test_verdicts_and_counts(self) -> None:
        passed = Result("job", 1)
        differs = Result("job", 1, found=["a difference"])
        broke = Result("job", 1, breaches=["a breach"], ended_by="a row")
        listed = Result("job", 1, wording=["Job Failed: a -> b"])
        rows = [
            ([passed], True, "1 passed, 0 ended early, 0 differ, 0 broke an invariant"),
            ([listed], True, "1 passed, 0 ended early, 0 differ, 0 broke an invariant"),
            ([Result("job", 1, ended_by="a row")], True, "0 passed, 1 ended early, 0 differ, 0 broke an invariant"),
            ([differs, passed], True, "1 passed, 0 ended early, 0 differ, 0 broke an invariant"),
            ([differs, differs], False, "0 passed, 0 ended early, 1 differ, 0 broke an invariant"),
            ([broke], False, "0 passed, 0 ended early, 0 differ, 1 broke an invariant"),
            ([differs, broke], False, "0 passed, 0 ended early, 0 differ, 1 broke an invariant"),
        ]
        for runs, is_pass, counts in rows:
            printed = io.StringIO()
            with mock.patch.object(Judge, "run_one", side_effect=runs) as run_one, contextlib.redirect_stdout(printed):
                self.assertEqual(Judge([], 1, Path("/dev/null")).compare([("job", 1)]), is_pass, runs)
            self.assertEqual(run_one.call_count, len(runs))
            self.assertIn(f"1 cases: {counts}", printed.getvalue())
        self.assertEqual(report.wording([listed, listed]), ["2 with another text, such as Job Failed: a -> b"])


class PeerTest(unittest.TestCase):
    def test_a_difference_of_version_is_accepted_only_beside_an_older_peer(self) -> None:
        for family, path, ours in [
            ("job", "Job.<a>[].status.startTime", True),
            ("create", "Pod spec.containers[].livenessProbe.httpGet.protocol", "HTTP1"),
            ("sweep", "HorizontalPodAutoscaler.spec.minReplicas = 1 metadata.generation", 1),
            ("update", "CSIDriver spec.preventPodSchedulingIfMissing", False),
            ("volumes", "PersistentVolumeClaim.<a>[].status.conditions", {"Unused": "True NoPodsUsingPVC"}),
        ]:
            found = [accepted.describe(path, None, ours)]
            self.assertEqual(accepted.judge(family, found, 34).unaccepted, [])
            self.assertEqual(accepted.judge(family, found, 38).unaccepted, found)

        in_template = [accepted.describe("PodTemplate template.spec.containers[].livenessProbe.httpGet.protocol", None, "HTTP1")]
        self.assertEqual(accepted.judge("create", in_template, 34).unaccepted, in_template)

    def test_a_current_peer_runs_with_its_defaults(self) -> None:
        tables = (control_planes.GATES, control_planes.API_GATES)
        self.assertIn("ImageVolume=true", control_planes.gate_flag(34, *tables))
        self.assertEqual(control_planes.gate_flag(38, *tables), "")
        for minor, is_disabled in [(34, True), (38, False)]:
            self.assertEqual("BalancedAllocation" in str(control_planes.scheduler_configuration(minor)), is_disabled)

    def test_new_fields_are_drawn_only_for_a_peer_that_has_them(self) -> None:
        fields = ["stopSignal", "'protocol'", "'TLS'", "emptyDir", "defaultUser", "'limits'", "RestartAllContainers'", "declaredFeatures"]
        for minor, expected in [(34, []), (38, fields)]:
            c = Case([mock.Mock(peer_minor=minor, recorded={})], "job", 1, "c")
            drawn = str([(new_fields.with_needed_feature(c, new_fields.with_pod_fields(c, pod_spec())), new_fields.node_status(c)) for _ in range(200)])
            self.assertEqual([field for field in fields if field in drawn], expected)


if __name__ == "__main__":
    unittest.main()
