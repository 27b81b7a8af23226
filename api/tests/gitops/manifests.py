"""The objects of a shop, and the Applications and ApplicationSets that deploy it."""

from gitops.cluster import Json

# No simulated node runs this system, so a pod that asks for it is never scheduled.
WRONG_SYSTEM = "windows"


def namespace(name: str) -> Json:
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}


def settings(motto: str = "first") -> Json:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": {"motto": motto}}


def claim() -> Json:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Mi"}}}
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": spec}


def database(system: str = "linux") -> Json:
    labels = {"app": "db"}
    pod = {
        "nodeSelector": {"kubernetes.io/os": system},
        "terminationGracePeriodSeconds": 1,
        "containers": [{"name": "db", "image": "example.com/db:1", "volumeMounts": [{"name": "data", "mountPath": "/data"}]}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
    }
    spec = {"replicas": 1, "strategy": {"type": "Recreate"}, "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "db"}, "spec": spec}


def source(url: str, path: str) -> Json:
    return {"repoURL": url, "targetRevision": "main", "path": path}


def source_fields(sources: list[Json]) -> Json:
    return {"source": sources[0]} if len(sources) == 1 else {"sources": sources}


def application(name: str, destination: str, sources: list[Json], automated: Json | None) -> Json:
    """Without `automated`, the Application is synced only on request."""
    spec = {"project": "default", "destination": {"server": "https://kubernetes.default.svc", "namespace": destination}} | source_fields(sources)
    if automated is not None:
        spec["syncPolicy"] = {"automated": automated}
    metadata = {"name": name, "namespace": "argocd", "finalizers": ["resources-finalizer.argocd.argoproj.io"]}
    return {"apiVersion": "argoproj.io/v1alpha1", "kind": "Application", "metadata": metadata, "spec": spec}


def generators(shops: list[str]) -> list[Json]:
    return [{"list": {"elements": [{"name": shop} for shop in shops]}}]


def application_set(name: str, shops: list[str], template: Json) -> Json:
    """`template` is an Application in which `{{.name}}` stands for the shop."""
    spec = {"goTemplate": True, "generators": generators(shops), "template": {"metadata": {"name": "{{.name}}"}, "spec": template["spec"]}}
    return {"apiVersion": "argoproj.io/v1alpha1", "kind": "ApplicationSet", "metadata": {"name": name, "namespace": "argocd"}, "spec": spec}


def project() -> Json:
    spec = {"sourceRepos": ["*"], "destinations": [{"server": "*", "namespace": "*"}], "clusterResourceWhitelist": [{"group": "*", "kind": "*"}]}
    return {"apiVersion": "argoproj.io/v1alpha1", "kind": "AppProject", "metadata": {"name": "default", "namespace": "argocd"}, "spec": spec}
