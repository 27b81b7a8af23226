"""Argo CD, installed from its own manifest. Its programs run beside the cluster, each under its own service account."""

import contextlib
import itertools
import shlex
import shutil
import signal
from pathlib import Path

from lab import clusters, processes
from lab.waiting import holds_within

from gitops import manifests
from gitops.cluster import ADMIN, Cluster, Json, must, until

APPLICATIONS = "/apis/argoproj.io/v1alpha1/namespaces/argocd/applications"
REFRESH = "argocd.argoproj.io/refresh"
REFRESH_S = 8
CONTROLLER = "system:serviceaccount:argocd:argocd-application-controller"
REDIS = "--redis=127.0.0.1:6379"
REPO_SERVER = "127.0.0.1:8081"


class Argo:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.folder = cluster.folder
        self.processes = contextlib.ExitStack()

    def install(self, manifest: Path, tracking: str) -> None:
        """`tracking` is `annotation` or `label`. It is a setting of the whole installation."""
        cluster = self.cluster
        cluster.kubectl("create namespace argocd")
        must(f"zcat {manifest} | kubectl apply -n argocd --server-side -f -", self.folder, cluster.kubeconfig(ADMIN))
        cluster.patch("-n argocd secret argocd-secret", {"stringData": {"server.secretkey": "test"}})
        cluster.patch("-n argocd configmap argocd-cm", {"data": {"application.resourceTrackingMethod": tracking}})
        cluster.kubectl("wait --for condition=established customresourcedefinitions --all --timeout 120s")
        cluster.apply(manifests.project())

        # Argo CD's API server does not run. Its requests are made here, under its account.
        self.token = cluster.kubectl("-n argocd create token argocd-server --duration 12h")
        self.tls = clusters.anonymous_tls(cluster.kubeconfig(ADMIN))

    def start(self) -> None:
        (self.folder / "git").mkdir(exist_ok=True)
        daemon = must("git --exec-path", self.folder) + "/git-daemon"
        self.spawn("git", f"{daemon} --listen=127.0.0.1 --reuseaddr --export-all --base-path={self.folder}/git")
        # Debian's redis-check-rdb is the server under another name.
        redis = shutil.which("redis-server") or shutil.which("redis-check-rdb")
        self.spawn("redis", f"-a redis-server {redis} --bind 127.0.0.1 --save '' --dir {self.folder}")
        self.spawn_component("repo-server", f"--address=127.0.0.1 {REDIS} --revision-cache-expiration=2s")
        until("git, Redis and the repository server", lambda: all(map(processes.is_listening, (9418, 6379, 8081))))

        self.spawn_component("application-controller", f"--repo-server={REPO_SERVER} {REDIS} --self-heal-timeout-seconds=1")
        self.spawn_component("applicationset-controller", f"--argocd-repo-server={REPO_SERVER} --metrics-addr=127.0.0.1:18080 --probe-addr=127.0.0.1:18081")

    def stop(self) -> None:
        self.processes.close()

    def spawn(self, name: str, command: str, variables: str = "") -> None:
        script = f"{variables} exec {command}"
        self.processes.enter_context(processes.running(self.folder / f"{name}.log", "bash", "-c", script, stop_with=signal.SIGKILL))

    def spawn_component(self, name: str, flags: str) -> None:
        kubeconfig = self.cluster.add_service_account("argocd", f"argocd-{name}")
        folder = shlex.quote(str(self.folder))
        variables = f"KUBECONFIG={kubeconfig} HOME={folder} TMPDIR={folder} ARGOCD_GPG_ENABLED=false ARGOCD_FAKE_IN_CLUSTER=true"
        self.spawn(name, f"-a argocd-{name} argocd {flags}", variables)

    def application(self, name: str) -> Json:
        return self.cluster.get(f"{APPLICATIONS}/{name}")

    def patch(self, name: str, patch: Json) -> None:
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/merge-patch+json", "User-Agent": "argocd-server"}
        self.cluster.request(self.tls, "PATCH", f"{APPLICATIONS}/{name}", patch, headers)

    def refresh(self, names: list[str]) -> None:
        """As a webhook of the repository does. Returns once each Application has been compared with the branch's head."""

        def is_refreshed(name: str) -> bool:
            metadata = self.application(name).get("metadata", {})
            return "deletionTimestamp" in metadata or REFRESH not in metadata.get("annotations", {})

        # Argo CD can overlook a request that arrives during a refresh. Only another value is a new request.
        pending = list(names)
        kinds = itertools.cycle(["normal", "hard"])

        def request_refreshes() -> bool:
            patch = {"metadata": {"annotations": {REFRESH: next(kinds)}}}
            for name in pending:
                self.patch(name, patch)
            holds_within(REFRESH_S, lambda: all(map(is_refreshed, pending)))
            pending[:] = [name for name in pending if not is_refreshed(name)]
            return not pending

        until(f"a refresh of {names}", request_refreshes)

    def sync(self, name: str, user: str) -> None:
        """As `argocd app sync --prune` does."""
        status = self.application(name)["status"]["sync"]
        revisions = {key: status[key] for key in ("revision", "revisions") if key in status}
        self.patch(name, {"operation": {"initiatedBy": {"username": user}, "sync": {"prune": True, "syncStrategy": {"hook": {}}} | revisions}})


def is_busy(application: Json) -> bool:
    phase = application.get("status", {}).get("operationState", {}).get("phase")
    return "operation" in application or "deletionTimestamp" in application["metadata"] or phase in ("Running", "Terminating")


def sync_status(application: Json) -> str:
    return str(application.get("status", {}).get("sync", {}).get("status"))
