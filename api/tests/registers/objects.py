"""The API objects that serve as registers: ConfigMaps, Secrets and custom objects. A register's key is its collection's prefix and a number."""

import base64
import re
from typing import Any, NamedTuple

Labels = dict[str, str]


class Collection(NamedTuple):
    prefix: str
    api_version: str
    kind: str
    namespace: str = "default"

    def path(self, is_cluster_wide: bool = False) -> str:
        root = "apis" if "/" in self.api_version else "api"
        scope = "" if is_cluster_wide else f"/namespaces/{self.namespace}"
        return f"/{root}/{self.api_version}{scope}/{self.kind.lower()}s"

    def document(self, name: str, labels: Labels, value: str) -> Any:
        """The value is in base64, so that it is valid in a Secret too."""
        data = {"value": base64.b64encode(value.encode()).decode()}
        return {"apiVersion": self.api_version, "kind": self.kind, "metadata": {"name": name, "labels": labels}, "data": data}

    def has_register(self, name: str) -> bool:
        return re.fullmatch(rf"{self.prefix}\d+", name) is not None


CONFIG_MAPS = Collection("r", "v1", "ConfigMap")
SECRETS = Collection("secret", "v1", "Secret")
CUSTOM = Collection("custom", "example.com/v1", "Register")
# Many objects with one writer each. Most are written once, so that the later faults must leave them intact.
BULK = Collection("bulk", "v1", "ConfigMap", namespace="bulk")
COLLECTIONS = {collection.prefix: collection for collection in (CONFIG_MAPS, SECRETS, CUSTOM, BULK)}
# All clients compete for these registers.
SHARED_KEYS = [f"r{number}" for number in range(8)] + ["secret0", "secret1", "custom0", "custom1"]

CUSTOM_DEFINITION = {
    "metadata": {"name": "registers.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "registers", "kind": CUSTOM.kind},
        "versions": [
            {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}}
        ],
    },
}


class Version(NamedTuple):
    key: str
    revision: int
    value: str


def collection_of(key: str) -> Collection:
    return COLLECTIONS[key.rstrip("0123456789")]


def path_of(key: str) -> str:
    return f"{collection_of(key).path()}/{key}"


def revision_of(document: Any) -> int:
    return int(document["metadata"]["resourceVersion"])


def version_of(item: Any) -> Version:
    return Version(item["metadata"]["name"], revision_of(item), base64.b64decode(item["data"]["value"]).decode())
