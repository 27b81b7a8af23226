"""The sweep's objects for the kinds that the recorded exchanges lack, or for which a smaller object reaches more fields."""

from cluster import Json

POD = {"containers": [{"name": "a", "image": "a", "imagePullPolicy": "Never"}], "volumes": [{"name": "a"}], "automountServiceAccountToken": False}
TEMPLATE = {"metadata": {"labels": {"a": "a"}}, "spec": POD}
WEBHOOK = {"name": "a.example.com", "clientConfig": {"service": {"namespace": "a", "name": "a"}}, "sideEffects": "None", "admissionReviewVersions": ["v1"]}
ROOT = """-----BEGIN CERTIFICATE-----
MIIBLDCB36ADAgECAhQTma4uue2rogxlcg63wQKsRBiOFjAFBgMrZXAwDDEKMAgG
A1UEAwwBYTAeFw0yNjEyMjYxOTQ4MjVaFw0yNjEyMjcxOTQ4MjVaMAwxCjAIBgNV
BAMMAWEwKjAFBgMrZXADIQDsD4psDoVF4UO95rkekb3gnyM2st7glF9Wwhvr8i8t
HqNTMFEwHQYDVR0OBBYEFAmH5sMHERB9xkuQArPFWHQ6Q7iUMB8GA1UdIwQYMBaA
FAmH5sMHERB9xkuQArPFWHQ6Q7iUMA8GA1UdEwEB/wQFMAMBAf8wBQYDK2VwA0EA
CD6QAZgjyBeUHzjDkCOWXscgUjcsSNT4vcAT4e8oFzEw3NgqBGLWzg/GV/44mkR6
3z1SF8+ArLBDw+sazQK4Ag==
-----END CERTIFICATE-----
"""
# A request for an Ed25519 key, in DER.
STUB = (
    "MIGmMFoCAQAwJzEXMBUGA1UECgwOc3lzdGVtOm1hc3RlcnMxDDAKBgNVBAMMA2FubjAqMAUGAytlcAMhAOwPimwOhUXhQ73muR6RveCfIzay3uCUX1bCG+vyLy0eoAAw"
    "BQYDK2VwA0EA/3WmSNc9j+UpDCUCDWSVGd8+eYEocvE9HpbhkW/9YTrzJCYrh2m61zH8cqaXcyKfAx4pzTj/7FPOtWJ9zpHzAA=="
)
REQUESTER = {"podName": "a", "podUID": "a", "serviceAccountName": "a", "serviceAccountUID": "a", "nodeName": "a", "nodeUID": "a"}
RULE = {"apiGroups": ["example.com"], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["a"]}
MUTATION = {"patchType": "JSONPatch", "jsonPatch": {"expression": "[JSONPatch{op: 'remove', path: '/a'}]"}}
SAMPLES: dict[str, Json] = {
    "CSINode": {"spec": {"drivers": [{"name": "example.com", "nodeID": "a"}]}},
    "CSIStorageCapacity": {"storageClassName": "a"},
    "ClusterTrustBundle": {"spec": {"trustBundle": ROOT}},
    "ControllerRevision": {"revision": 1, "data": {"a": "a"}},
    "IPAddress": {"metadata": {"name": "192.0.2.7"}, "spec": {"parentRef": {"resource": "services", "name": "a"}}},
    "MutatingAdmissionPolicy": {"spec": {"matchConstraints": {"resourceRules": [RULE]}, "mutations": [MUTATION], "reinvocationPolicy": "Never"}},
    "MutatingAdmissionPolicyBinding": {"spec": {"policyName": "a"}},
    "MutatingWebhookConfiguration": {"webhooks": [WEBHOOK]},
    "Namespace": {},
    "Pod": {"spec": POD},
    "PodCertificateRequest": {"spec": {"signerName": "example.com/a", "stubPKCS10Request": STUB} | REQUESTER},
    "PodTemplate": {"template": TEMPLATE},
    "ReplicationController": {"spec": {"selector": {"a": "a"}, "template": TEMPLATE}},
    "ResourceQuota": {"spec": {"hard": {"pods": "1"}}},
    "ServiceCIDR": {"spec": {"cidrs": ["198.51.100.0/24"]}},
    "VolumeAttachment": {"spec": {"attacher": "example.com", "nodeName": "a", "source": {"persistentVolumeName": "a"}}},
    "VolumeAttributesClass": {"driverName": "example.com", "parameters": {"a": "a"}},
}
