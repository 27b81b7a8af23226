"""The sweep's objects for the kinds that the recorded exchanges lack, or for which a smaller object reaches more fields."""

from cluster import Json

POD = {"containers": [{"name": "a", "image": "a", "imagePullPolicy": "Never"}], "volumes": [{"name": "a"}], "automountServiceAccountToken": False}
TEMPLATE = {"metadata": {"labels": {"a": "a"}}, "spec": POD}
WEBHOOK = {"name": "a.example.com", "clientConfig": {"service": {"namespace": "a", "name": "a"}}, "sideEffects": "None", "admissionReviewVersions": ["v1"]}
SAMPLES: dict[str, Json] = {
    "CSINode": {"spec": {"drivers": [{"name": "example.com", "nodeID": "a"}]}},
    "CSIStorageCapacity": {"storageClassName": "a"},
    "ControllerRevision": {"revision": 1, "data": {"a": "a"}},
    "IPAddress": {"metadata": {"name": "192.0.2.7"}, "spec": {"parentRef": {"resource": "services", "name": "a"}}},
    "MutatingWebhookConfiguration": {"webhooks": [WEBHOOK]},
    "Namespace": {},
    "Pod": {"spec": POD},
    "PodTemplate": {"template": TEMPLATE},
    "ReplicationController": {"spec": {"selector": {"a": "a"}, "template": TEMPLATE}},
    "ResourceQuota": {"spec": {"hard": {"pods": "1"}}},
    "ServiceCIDR": {"spec": {"cidrs": ["198.51.100.0/24"]}},
    "VolumeAttachment": {"spec": {"attacher": "example.com", "nodeName": "a", "source": {"persistentVolumeName": "a"}}},
    "VolumeAttributesClass": {"driverName": "example.com", "parameters": {"a": "a"}},
}
