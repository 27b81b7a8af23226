"""One case for each condition under which an undo stands against Argo CD, and some that look like one and are none.

Each case predicts the undo's exit code and words, and then lets Argo CD act. Only the case about a claim waits for a pod.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass

from lab.failure import require
from lab.waiting import holds_within

from gitops import manifests
from gitops.argo import CONTROLLER, is_busy
from gitops.cluster import OPERATOR, Json, until
from gitops.scene import QUIET_S, Scene

# A sync that waits for a confirmation never ends.
SYNC_S = 10
SKIP = "argocd.argoproj.io/skip-reconcile"
SYNC_OPTIONS = "argocd.argoproj.io/sync-options"
SET_REFRESH = "argocd.argoproj.io/application-set-refresh"
SYSTEM = "/spec/template/spec/nodeSelector"
FAILED = "failed at its last attempt, and may"
LEAVES = "leaves it"
WINDOW = "is held by a sync window"


class App:
    """An Application that heals and prunes. Its project, its namespace and its ApplicationSet, if it has one, have the same name."""

    def __init__(self, scene: Scene) -> None:
        self.scene = scene
        self.cluster = scene.cluster
        self.name = scene.name
        self.manifest = manifests.application(self.name, self.name, [manifests.source(scene.repository.url, "live")], {"prune": True, "selfHeal": True})
        self.manifest["metadata"]["finalizers"] = []
        self.manifest["spec"]["project"] = self.name
        self.manifest["spec"]["syncPolicy"]["retry"] = {"limit": 0}

        project = manifests.project()
        project["metadata"]["name"] = self.name
        self.cluster.apply({"apiVersion": "v1", "kind": "List", "items": [project, manifests.namespace(self.name)]})

    def live(self) -> Json:
        return self.scene.argo.application(self.name)

    def get(self, path: str) -> Json:
        return self.cluster.get(path.replace("NAMESPACE", f"namespaces/{self.name}"))

    def patch(self, kind: str, patch: Json) -> None:
        self.cluster.patch(f"-n argocd {kind} {self.name}", patch, OPERATOR)

    def commit(self, **files: Json | None) -> str:
        """None removes a file."""
        repository = self.scene.repository
        for name, manifest in files.items():
            if manifest is None:
                repository.remove(f"live/{name}.json")
            else:
                repository.write(f"live/{name}.json", manifest)
        head = repository.commit(f"Change {', '.join(files)}")
        repository.push()
        return head

    def deploy(self, **files: Json | None) -> None:
        head = self.commit(settings=manifests.settings(), **files)
        self.cluster.apply(self.manifest, OPERATOR)
        self.await_sync(head)

    def await_sync(self, commit: str) -> None:
        def has_ended() -> bool:
            live = self.live()
            return not is_busy(live) and live.get("status", {}).get("operationState", {}).get("syncResult", {}).get("revision") == commit

        def has_ended_after_refresh() -> bool:
            self.scene.argo.refresh([self.name])
            return holds_within(SYNC_S, has_ended)

        until(f"the sync of {commit[:7]}", has_ended_after_refresh)
        self.scene.argo.refresh([self.name])

    def let_argo_act(self) -> None:
        """A refresh requests its sync before it ends. The second one comes after the pause between two self-heals."""
        is_watched = SKIP not in self.live().get("metadata", {}).get("annotations", {})
        for pause_s in (QUIET_S, 0 if is_watched else QUIET_S):
            if is_watched:
                self.scene.argo.refresh([self.name])
            time.sleep(pause_s)
        holds_within(SYNC_S, lambda: not self.live() or not is_busy(self.live()))

    def let_set_act(self) -> None:
        """A controller that fails leaves the request."""
        self.patch("applicationset", {"metadata": {"annotations": {SET_REFRESH: "true"}}})
        path = f"/apis/argoproj.io/v1alpha1/namespaces/argocd/applicationsets/{self.name}"
        holds_within(SYNC_S, lambda: SET_REFRESH not in self.cluster.get(path)["metadata"].get("annotations", {}))
        time.sleep(QUIET_S)

    def last_write(self, search: str) -> int:
        return int(self.cluster.history(search)[-1]["revision"])


@dataclass(frozen=True)
class Mistake:
    revision: int
    is_undone: Callable[[], bool]
    let_manager_act: Callable[[], None]


Step = Callable[[App], object]


def idle_database(system: str) -> Json:
    database = manifests.database(system)
    database["spec"]["replicas"] = 0
    return database


def bad_commit(app: App) -> Mistake:
    app.deploy(db=idle_database("linux"))
    app.await_sync(app.commit(db=idle_database(manifests.WRONG_SYSTEM)))

    def is_undone() -> bool:
        return bool(app.get("/apis/apps/v1/NAMESPACE/deployments/db")["spec"]["template"]["spec"]["nodeSelector"]["kubernetes.io/os"] == "linux")

    return Mistake(app.last_write(f"deployment/db -n {app.name} --user {CONTROLLER}"), is_undone, app.let_argo_act)


def removed_label(app: App) -> Mistake:
    """Git has never had the label."""
    app.deploy()
    for label in ("team=shops", "team-"):
        app.cluster.kubectl(f"-n {app.name} label configmap settings {label}", OPERATOR)

    def is_undone() -> bool:
        return "team" in app.get("/api/v1/NAMESPACE/configmaps/settings")["metadata"].get("labels", {})

    return Mistake(app.last_write(f"configmap/settings -n {app.name}"), is_undone, app.let_argo_act)


def deleted_leftover(metadata: Callable[[App], Json] = lambda _: {}, policy: Json | None = None) -> Callable[[App], Mistake]:
    """A commit drops an object, which Argo CD does not prune, and a person deletes it."""

    def make(app: App) -> Mistake:
        app.manifest["spec"]["syncPolicy"] |= policy or {}
        app.deploy(old={"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "old"} | metadata(app)})
        app.commit(old=None)
        app.let_argo_act()
        app.cluster.kubectl(f"-n {app.name} delete configmap old", OPERATOR)
        app.scene.argo.refresh([app.name])
        return Mistake(app.last_write(f"configmap/old -n {app.name}"), lambda: bool(app.get("/api/v1/NAMESPACE/configmaps/old")), app.let_argo_act)

    return make


def annotated(name: str, value: str) -> Callable[[App], Mistake]:
    return deleted_leftover(lambda _: {"annotations": {name: value}})


def owned(app: App) -> Json:
    uid = app.cluster.kubectl(f"-n {app.name} create configmap owner -o jsonpath={{.metadata.uid}}")
    return {"ownerReferences": [{"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid}]}


def pruned_object(app: App) -> Mistake:
    app.deploy(old={"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "old"}})
    app.await_sync(app.commit(old=None))
    return Mistake(app.last_write(f"configmap/old -n {app.name}"), lambda: bool(app.get("/api/v1/NAMESPACE/configmaps/old")), app.let_argo_act)


def pruned_claim(app: App) -> Mistake:
    """The undo counts only if it has also retained the volume."""

    def claim() -> Json:
        return app.get("/api/v1/NAMESPACE/persistentvolumeclaims/data")

    app.deploy(claim=manifests.claim(), db=manifests.database())
    until("the claim to be bound", lambda: claim()["status"].get("phase") == "Bound")
    volume = claim()["spec"]["volumeName"]
    app.await_sync(app.commit(claim=None, db=None))
    until("the claim to be gone", lambda: not claim())

    def is_undone() -> bool:
        is_retained = app.get(f"/api/v1/persistentvolumes/{volume}")["spec"]["persistentVolumeReclaimPolicy"] == "Retain"
        return bool(is_retained and claim().get("spec", {}).get("volumeName") == volume)

    return Mistake(app.last_write(f"pvc/data -n {app.name} --verb delete --user {CONTROLLER}"), is_undone, app.let_argo_act)


def deploy_set(app: App) -> None:
    app.commit(settings=manifests.settings())
    app.manifest["spec"] |= {"syncPolicy": {}, "revisionHistoryLimit": 1}
    app.cluster.apply(manifests.application_set(app.name, [app.name], app.manifest), OPERATOR)
    until("the Application", app.live)
    app.let_set_act()


def edited_template(app: App) -> Mistake:
    def has_limit(limit: int) -> bool:
        return bool(app.live()["spec"]["revisionHistoryLimit"] == limit)

    deploy_set(app)
    app.patch("applicationset", {"spec": {"template": {"spec": {"revisionHistoryLimit": 2}}}})
    until("the edit to reach the Application", lambda: has_limit(2))
    search = f"application/{app.name} -n argocd --user system:serviceaccount:argocd:argocd-applicationset-controller"
    return Mistake(app.last_write(search), lambda: has_limit(1), app.let_set_act)


def dropped_element(app: App) -> Mistake:
    deploy_set(app)
    app.patch("applicationset", {"spec": {"generators": manifests.generators([])}})
    until("the Application to be gone", lambda: not app.live())
    deletion = app.cluster.history(f"application/{app.name} -n argocd --verb delete")[0]["revision"]
    return Mistake(deletion, lambda: bool(app.live()) and "deletionTimestamp" not in app.live()["metadata"], app.let_set_act)


def spec(kind: str, **fields: object) -> Step:
    return lambda app: app.patch(kind, {"spec": fields})


def automated(**fields: bool) -> Step:
    return spec("application", syncPolicy={"automated": fields})


def ignoring(**rule: object) -> Step:
    return spec("application", ignoreDifferences=[rule])


def window(kind: str, schedule: str, applications: str = "*") -> Step:
    return spec("appproject", syncWindows=[{"kind": kind, "schedule": schedule, "duration": "2m", "applications": [applications]}])


def fail_comparison(app: App) -> None:
    app.patch("application", {"spec": {"source": {"targetRevision": "missing"}}})


def fail_sync(app: App) -> None:
    app.await_sync(app.commit(invalid={"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "invalid"}, "data": {"no key": ""}}))


def untried_revision(app: App) -> None:
    """The commit changes no object, so no sync follows."""
    automated(selfHeal=False)(app)
    app.scene.repository.git("commit -q --allow-empty -m Nothing")
    app.scene.repository.push()


def fail_generator(app: App) -> None:
    missing = {"git": {"repoURL": app.scene.repository.url, "revision": "missing", "directories": [{"path": "*"}]}}
    app.patch("applicationset", {"spec": {"generators": [*manifests.generators([app.name]), missing]}})


@dataclass(frozen=True)
class Condition:
    mistake: Callable[[App], Mistake]
    # It follows the mistake. None: the condition has held from the start.
    step: Step | None
    # In the undo's output. Empty: it must have no warning.
    words: str
    stands: bool = True

    def check(self, scene: Scene) -> None:
        app = App(scene)
        mistake = self.mistake(app)
        if self.step:
            self.step(app)
            mistake.let_manager_act()
        require(not mistake.is_undone(), "the mistake has no effect")

        undo = scene.type(f"reckon undo {mistake.revision}")
        mistake.let_manager_act()
        if self.stands:
            require(mistake.is_undone(), f"Argo CD has taken the undo back, which exited with {undo.code}")
        else:
            until("Argo CD to take the undo back", lambda: not mistake.is_undone())

        require((undo.code == 0) == self.stands, f"the undo exited with {undo.code}")
        require(self.words in undo.text, f"the undo does not say '{self.words}'")
        require(self.words or "warning:" not in undo.text, "the undo warns")


CONDITIONS = {
    "absent": Condition(bad_commit, lambda app: app.cluster.kubectl(f"-n argocd delete application {app.name}"), "is not in this cluster"),
    "skip_reconcile": Condition(bad_commit, lambda app: app.patch("application", {"metadata": {"annotations": {SKIP: "true"}}}), "is suspended"),
    "not_automated": Condition(bad_commit, spec("application", syncPolicy=None), "does not sync by itself"),
    "automation_disabled": Condition(bad_commit, automated(enabled=False), "does not sync by itself"),
    "deny_window": Condition(bad_commit, window("deny", "* * * * *"), WINDOW),
    "closed_allow_window": Condition(bad_commit, window("allow", "0 0 29 2 *"), WINDOW),
    "no_healing": Condition(bad_commit, automated(selfHeal=False), "does not heal"),
    "failed_comparison": Condition(bad_commit, fail_comparison, FAILED),
    "failed_sync": Condition(bad_commit, fail_sync, FAILED),
    "failed_sync_and_claim": Condition(pruned_claim, fail_sync, "Argo CD may delete the claim"),
    "ignored_pointer": Condition(bad_commit, ignoring(group="apps", kind="Deployment", name="db", jsonPointers=[SYSTEM]), ""),
    "ignored_jq_path": Condition(bad_commit, ignoring(group="*", kind="Dep*", jqPathExpressions=[SYSTEM.replace("/", ".")]), ""),
    "field_not_in_git": Condition(removed_label, None, ""),
    "no_pruning": Condition(pruned_object, automated(prune=False), LEAVES),
    "prune_false": Condition(annotated(SYNC_OPTIONS, "Prune=false"), None, LEAVES),
    "prune_confirm": Condition(annotated(SYNC_OPTIONS, "Prune=confirm"), None, LEAVES),
    "prune_false_for_all": Condition(deleted_leftover(policy={"syncOptions": ["Prune=false"]}), None, LEAVES),
    "extraneous": Condition(annotated("argocd.argoproj.io/compare-options", "IgnoreExtraneous"), None, LEAVES),
    "hook": Condition(annotated("argocd.argoproj.io/hook", "Sync"), None, LEAVES),
    "owned": Condition(deleted_leftover(owned), None, LEAVES),
    "set_does_not_update": Condition(edited_template, spec("applicationset", syncPolicy={"applicationsSync": "create-only"}), LEAVES),
    "set_does_not_delete": Condition(dropped_element, spec("applicationset", syncPolicy={"applicationsSync": "create-update"}), LEAVES),
    "set_ignores": Condition(edited_template, spec("applicationset", ignoreApplicationDifferences=[{"jsonPointers": ["/spec/revisionHistoryLimit"]}]), ""),
    "set_fails": Condition(edited_template, fail_generator, FAILED),
    # These must not be taken for such a condition.
    "ignored_without_group": Condition(bad_commit, ignoring(kind="Deployment", jsonPointers=[SYSTEM]), "will change it again", stands=False),
    "ignored_by_name_pattern": Condition(bad_commit, ignoring(group="apps", kind="Deployment", name="*", jsonPointers=[SYSTEM]), "will change it again", stands=False),
    "window_for_others": Condition(bad_commit, window("deny", "* * * * *", "other"), "will change it again", stands=False),
    "untried_revision": Condition(bad_commit, untried_revision, "will change it again", stands=False),
    "prunes_again": Condition(pruned_object, None, "will delete it again", stands=False),
    "set_updates_again": Condition(edited_template, None, "will change it again", stands=False),
}
