"""The shops of one case, with repositories and namespaces of their own, so that several cases can share a cluster.

Each shop has a namespace, settings, a claim and a database. The mistake hits `victim`. `sibling` is deployed in the same way,
and `neighbour` by an Application of its own, which always heals and prunes.
"""

import time
from dataclasses import dataclass

from lab.waiting import holds_within

from gitops import manifests
from gitops.argo import Argo, is_busy, sync_status
from gitops.cluster import OPERATOR, Json, Output, run, until
from gitops.plan import POLICIES, Plan
from gitops.repository import Repository

# Longer than Argo CD's pause between two self-heals.
QUIET_S = 2
SETTLE_S = 90
RELEASE_MANAGER = "release-manager"


@dataclass(frozen=True)
class Shop:
    """A shop as the API shows it. None stands for an object that is missing or being deleted."""

    has_application: bool = False
    system: str | None = None
    is_ready: bool = False
    volume: str | None = None
    motto: str | None = None


def live(found: Json) -> Json:
    return {} if "deletionTimestamp" in found.get("metadata", {}) else found


class Scene:
    def __init__(self, argo: Argo, name: str, plan: Plan, shops: list[str] | None = None) -> None:
        self.argo = argo
        self.cluster = argo.cluster
        self.name = name
        self.plan = plan
        self.shops = shops or [f"{name}-one", f"{name}-two", f"{name}-other"]
        self.victim, self.sibling, self.neighbour = self.shops
        self.applications = [name, *self.shops] if plan.layout == "root" else self.shops
        # The object that a person has created for the victim.
        self.top = {"plain": f"application/{self.victim}", "set": f"applicationset/{name}", "root": f"application/{name}"}[plan.layout]
        self.repository = Repository(self.cluster.folder, name)
        # With two sources, the namespaces are in a repository of their own.
        self.platform = Repository(self.cluster.folder, f"{name}-platform") if plan.sources == "two_sources" else self.repository
        self.repositories = list(dict.fromkeys([self.repository, self.platform]))
        self.transcript: list[str] = []

    def note(self, text: str) -> None:
        self.transcript.append(f"{time.strftime('%T')} {text}")

    def type(self, command: str) -> Output:
        """Runs a command of the administrator, who has no terminal."""
        output = run(command, self.repository.clone, self.cluster.history_kubeconfig)
        self.note(f"$ {command}\n{output.text}[exit code {output.code}]")
        return output

    def sources(self, shop: str, folder: str = "live") -> list[Json]:
        own = manifests.source(self.repository.url, f"{folder}/{shop}")
        return [own] if self.platform is self.repository else [manifests.source(self.platform.url, f"live/{shop}"), own]

    def application(self, shop: str) -> Json:
        return manifests.application(shop, shop, self.sources(shop), POLICIES["self_heal" if shop == self.neighbour else self.plan.policy])

    def write_shop(self, shop: str, folder: str, files: dict[str, Json]) -> None:
        self.platform.write(f"{folder}/{shop}/namespace.json", manifests.namespace(shop))
        for name, manifest in ({"settings": manifests.settings()} | files).items():
            self.repository.write(f"{folder}/{shop}/{name}.json", manifest)

    def write_repositories(self) -> None:
        """Beside `live`, there are folders at which a mistaken edit can point an Application."""
        for shop in self.shops:
            self.write_shop(shop, "live", {"claim": manifests.claim(), "db": manifests.database()})
            self.write_shop(shop, "broken", {"claim": manifests.claim(), "db": manifests.database(manifests.WRONG_SYSTEM)})
            self.write_shop(shop, "stateless", {})
        for folder, shops in {"root": [self.victim, self.sibling], "smaller-root": [self.sibling]}.items():
            for shop in shops:
                self.repository.write(f"{folder}/{shop}.json", self.application(shop))

        self.first_commits = [repository.commit("Add the shops") for repository in self.repositories]
        for repository in self.repositories:
            repository.push()

    def deploy(self) -> None:
        self.write_repositories()
        pair = [self.victim, self.sibling]
        match self.plan.layout:
            case "set":
                tops = [manifests.application_set(self.name, pair, self.application("{{.name}}"))]
            case "root":
                tops = [manifests.application(self.name, "argocd", [manifests.source(self.repository.url, "root")], POLICIES[self.plan.policy])]
            case _:
                tops = [self.application(shop) for shop in pair]
        self.cluster.apply({"apiVersion": "v1", "kind": "List", "items": [*tops, self.application(self.neighbour)]}, OPERATOR)

        def is_deployed() -> bool:
            self.sync_by_hand()
            found = [self.argo.application(name) for name in self.applications]
            is_synced = all(sync_status(it) == "Synced" and not is_busy(it) for it in found)
            return is_synced and all(self.shop(name).is_ready or not self.cluster.has_nodes for name in self.shops)

        def is_deployed_after_refresh() -> bool:
            self.argo.refresh(self.applications)
            return holds_within(QUIET_S, is_deployed)

        until("the shops to run", is_deployed_after_refresh)
        self.before = {name: self.shop(name) for name in self.shops}
        self.volume_uids = {name: self.volume(name).get("metadata", {}).get("uid") for name in self.shops}

    def database(self, shop: str) -> Json:
        return self.cluster.get(f"/apis/apps/v1/namespaces/{shop}/deployments/db")

    def claim(self, shop: str) -> Json:
        return self.cluster.get(f"/api/v1/namespaces/{shop}/persistentvolumeclaims/data")

    def volume(self, shop: str) -> Json:
        """The volume that had the shop's data before the mistake."""
        return self.cluster.get(f"/api/v1/persistentvolumes/{self.before[shop].volume}")

    def top_object(self) -> Json:
        kind, name = self.top.split("/")
        return self.cluster.get(f"/apis/argoproj.io/v1alpha1/namespaces/argocd/{kind}s/{name}")

    def shop(self, name: str) -> Shop:
        database = live(self.database(name))
        claim = live(self.claim(name))
        settings = live(self.cluster.get(f"/api/v1/namespaces/{name}/configmaps/settings"))
        status = database.get("status", {})
        return Shop(
            has_application=bool(live(self.argo.application(name))),
            system=database["spec"]["template"]["spec"]["nodeSelector"]["kubernetes.io/os"] if database else None,
            is_ready=status.get("readyReplicas") == 1 and status.get("observedGeneration") == database["metadata"]["generation"],
            volume=claim["spec"].get("volumeName") if claim.get("status", {}).get("phase") == "Bound" else None,
            motto=settings["data"]["motto"] if settings else None,
        )

    def sync_by_hand(self) -> None:
        """Requests the syncs that the policy leaves to a person."""
        for name in self.applications:
            found = self.argo.application(name)
            if sync_status(found) != "OutOfSync" or is_busy(found) or name == self.neighbour:
                continue
            needs_pruning = any(it.get("requiresPruning") for it in found["status"].get("resources", []))
            if self.plan.policy == "manual" or (self.plan.policy == "no_prune" and needs_pruning):
                self.note(f"{RELEASE_MANAGER} syncs {name}")
                self.argo.sync(name, RELEASE_MANAGER)

    def is_at_rest(self) -> bool:
        # The status is Unknown after an error of git, until the next refresh.
        applications = filter(None, map(self.argo.application, self.applications))
        if any(is_busy(it) or sync_status(it) not in ("Synced", "OutOfSync") for it in applications):
            return False

        for name in self.shops:
            if any(found != live(found) for found in (self.cluster.get(f"/api/v1/namespaces/{name}"), self.claim(name))):
                return False
            shop = self.shop(name)
            if self.cluster.has_nodes and shop.system == "linux" and self.claim(name) and not shop.is_ready:
                return False
        return True

    def observe(self) -> list[object]:
        operations = [self.argo.application(name).get("status", {}).get("operationState") for name in self.applications]
        return [*operations, *map(self.shop, self.shops)]

    def settle(self, with_syncs_by_hand: bool = False) -> None:
        """Forces refreshes until one changes nothing. A scene that never comes to rest is left for the verdict."""

        def a_refresh_changes_nothing() -> bool:
            before = self.observe()
            self.argo.refresh(self.applications)
            if with_syncs_by_hand:
                self.sync_by_hand()
            time.sleep(QUIET_S)
            return self.is_at_rest() and self.observe() == before

        if not holds_within(SETTLE_S, a_refresh_changes_nothing):
            self.note("the scene has not come to rest")
        self.note(f"after a refresh: {self.shop(self.victim)}")
