"""The requests whose answers are compared with the release's. Revisions up to 495 are those of the released data."""

import json
import subprocess
from collections.abc import Callable
from typing import Any

from session import PORT, Session

SETTINGS = "resource=configmaps&namespace=shop-a&name=settings"
POD = "resource=pods&namespace=shop-a&name=db-0"
# These are compared as long as the controllers reproduce all of the release's rounds.
RECORDED_DECISIONS = [
    "GET replay?to=495",
    "GET replay?from=290&to=495&breakOn=deployment/web&namespace=shop-a",
    f"GET why?{POD}&state=true",
]
SPEED = "seconds roundsPerSecond"


def run(session: Session, *more: Callable[[Session], None], first: Callable[[Session], None] = lambda _: None) -> None:
    """`first` runs once server-1 leads, and `more` before the members change."""
    # Twice, so that the same is written whichever server was elected.
    leader = session.do("GET members")["leader"]
    for name in ["server-3" if leader == "server-2" else "server-2", "server-1"]:
        session.wait("GET members", is_healthy)
        session.do("POST members/transfer-leader", {"to": name})
    for part in [first, released_history, state, writes, decisions, restricted_user, credentials, encryption, *more, membership]:
        part(session)


def is_healthy(answer: Any) -> bool:
    return all(member.get("answers") and member["lag"] == 0 for member in answer["members"])


def released_history(session: Session) -> None:
    for path in [
        f"history?{SETTINGS}&limit=3",
        "history?resource=secrets&namespace=shop-a&name=login",
        "history?id=unknown",
        "changes?since=238&until=290&order=oldest",
        "changes?since=414&until=495&resource=secrets&objects=true",
        "changes?since=494&until=495&objects=true&showSecrets=true",
        f"changes?{POD}&until=495&unfold=true&limit=2",
        "changes?misspelled=1",
        "events?from=286&to=292",
        "events?from=416&to=417",
        f"why?{POD}",
        f"why?{SETTINGS}&revision=395",
        "effects?revision=244&limit=5",
        "effects?revision=418",
        "diff?from=396&to=418&namespace=shop-a",
        "diff?from=413&to=415&namespace=shop-a&limit=1",
        f"blame?{SETTINGS}&at=396",
        "resource?resource=widget",
        "backup/base",
        "backup/events?after=0",
        "backup/keys",
        "backup/keys?after=100000",
    ]:
        session.record(f"GET {path}")
    session.record(f"GET changes?{SETTINGS}&since=417&follow=true", by_type="continue")
    # The later events are this run's.
    del session.record("GET chain?after=493")["events"][2:]
    if "otherLogic" not in session.do(RECORDED_DECISIONS[0])[-1]["reasons"]:
        for request in RECORDED_DECISIONS:
            session.record(request, by_type=SPEED)


def state(session: Session) -> None:
    session.wait("GET status", lambda it: it["archive"]["files"] and it["archive"]["revision"] == it["revision"])
    status = session.record("GET status", by_type="term applied level files bytes lagS")
    # The data has nodes of 0.2, of whose agents the last release does not warn.
    status["warnings"] = [it for it in status["warnings"] if not it.startswith("agents before 0.6 are unsupported")]
    for answer in [
        status,
        session.record("GET verify", by_type="events versions")[-1],
        session.record("GET checkpoint", by_type="signature certificates"),
    ]:
        event = session.do(f"GET events?from={answer['revision']}&limit=1")["items"][0]
        session.aliases[event["digest"]] = "<digest at that revision>"
    session.record_at_newest_revision("GET backup/events?after={}")
    for path in ["revision", "ca", "servers"]:
        session.record(f"GET {path}")


def manifest(api_version: str, kind: str, name: str, **fields: Any) -> dict[str, Any]:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def files(*objects: Any) -> dict[str, Any]:
    return {"files": [{"name": "all.yaml", "text": "\n---\n".join(map(json.dumps, objects))}]}


def writes(session: Session) -> None:
    session.record("POST holds", {"name": "h", "at": "413"})
    session.record("POST holds", {"name": "h"})
    session.record("GET holds")
    session.record("DELETE holds/h")

    settings = manifest("v1", "ConfigMap", "settings", data={"mode": "red"})
    for query in ["force=false", "force=true&dryRun=All", "force=true"]:
        session.record(f"POST apply?namespace=shop-a&fieldManager=m&{query}", files(settings))

    scope = {"namespace": "shop-a", "resource": "configmaps", "name": "settings"}
    session.record("POST restore", scope | {"at": "395", "dryRun": True})
    done = session.record("POST restore?lines=true", scope | {"at": "396"})[-1]
    session.record("GET history?id={}", value=done["id"])
    past = session.do("GET /at/397/api/v1/namespaces/shop-a/configmaps/settings")
    source = {"url": "s3://backups/a", "cluster": session.do("GET status")["cluster"]}
    upload = {"at": "397", "source": source, "objects": [{"resource": "configmaps", "object": past}]}
    session.record("POST restore/upload", scope | upload)
    session.record(f"GET history?{SETTINGS}&limit=1", by_type="address")

    # An object that admission mutates, that goes with its namespace, and whose finalizer then keeps a restore from replacing it.
    group = "admissionregistration.k8s.io/v1"
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]}
    added = {"finalizers": ["example.test/keep"], "labels": {f"label-{number:02}": "x" for number in range(21)}}
    steps = [f'JSONPatch{{op: "add", path: "/metadata/{field}", value: {json.dumps(value)}}}' for field, value in added.items()]
    patch = {"expression": f"[{', '.join(steps)}]"}
    spec = {"matchConstraints": {"resourceRules": [rule]}, "reinvocationPolicy": "Never", "mutations": [{"patchType": "JSONPatch", "jsonPatch": patch}]}
    policy = manifest(group, "MutatingAdmissionPolicy", "p", spec=spec)
    binding = manifest(group, "MutatingAdmissionPolicyBinding", "b", spec={"policyName": "p"})
    session.record("POST apply?fieldManager=m", files(policy, binding, manifest("v1", "Namespace", "gone")))
    created = session.do("POST /api/v1/namespaces/gone/secrets", manifest("v1", "Secret", "s"))["metadata"]
    session.aliases[created["uid"]] = "<uid of the Secret>"
    session.do("DELETE /api/v1/namespaces/gone")
    session.wait("GET /api/v1/namespaces/gone/secrets/s", lambda it: "deletionTimestamp" in it["metadata"])
    for route in ["changes?unfold=true", "why?state=true"]:
        session.record(f"GET {route}&resource=secrets&namespace=gone&name=s", by_type="address id term")
    secret = {"namespace": "gone", "resource": "secrets", "name": "s"}
    session.record("POST restore?lines=true", secret | {"at": created["resourceVersion"], "waitSeconds": 1}, by_type="plans")


def decisions(session: Session) -> None:
    for name, node in [("placed", "simulated-1"), ("pending", "none")]:
        spec = {"nodeSelector": {"kubernetes.io/hostname": node}, "containers": [{"name": "c", "image": "i"}]}
        created = session.do("POST /api/v1/namespaces/default/pods", manifest("v1", "Pod", name, spec=spec))["metadata"]
        session.wait(f"GET /api/v1/namespaces/default/pods/{name}", lambda it: it["status"].get("conditions"))
        session.record(f"GET why?resource=pods&name={name}&state=true", by_type="address bind.id term")
    varying = f"{SPEED} address object is key.name decisions rounds equal recordedDigest replayedDigest"
    session.record("GET replay?from={}&controller=scheduler&breakOn=pod/pending", value=created["resourceVersion"], by_type=varying)


def restricted_user(session: Session) -> None:
    group = "rbac.authorization.k8s.io"
    rules = [{"apiGroups": ["", "reckon.dev"], "resources": ["pods", "history", "restores"], "verbs": ["*"]}]
    role = manifest(f"{group}/v1", "Role", "ann", rules=rules)
    subjects, reference = [{"kind": "User", "name": "ann"}], {"apiGroup": group, "kind": "Role", "name": "ann"}
    binding = manifest(f"{group}/v1", "RoleBinding", "ann", subjects=subjects, roleRef=reference)
    session.do("POST apply?namespace=shop-a&fieldManager=m", files(role, binding))
    session.record(f"GET why?state=true&{POD}", user="ann")
    session.record("POST restore?namespace=shop-a", {"namespace": "shop-a", "at": "495", "dryRun": True}, user="ann")
    session.record("GET status", user="ann")


def signing_request(session: Session) -> str:
    command = "openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=x -keyout request.key"
    return subprocess.run(command.split(), cwd=session.folder, check=True, capture_output=True, text=True).stdout


def credentials(session: Session) -> None:
    token = session.record("POST tokens", {"role": "agent", "ttlSeconds": 7200}, by_type="token")
    session.aliases[token["id"]] = "<id of the token>"
    session.record("GET tokens")
    session.record("POST join", {"token": token["token"], "certificateRequest": signing_request(session), "node": {"name": "n"}})
    # By this request's code, a joining machine tells 0.1 from later releases.
    session.record("POST join", {"node": None})
    session.record("DELETE tokens/{}", value=token["id"])

    session.record("POST certificates", {"user": "bob", "ttlSeconds": 10800, "certificateRequest": signing_request(session)}, by_type="serial")
    session.record("POST revocations", {"target": "user/bob", "reason": "left"})
    session.record("GET revocations")

    for key in session.do("GET token-keys")["keys"]:
        session.do(f"DELETE token-keys/{key['id']}")
    session.do("POST /api/v1/namespaces/shop-a/serviceaccounts/default/token", manifest("authentication.k8s.io/v1", "TokenRequest", "default", spec={}))
    keys = session.record("GET token-keys")["keys"]
    session.aliases |= {key["id"]: f"<token key of {key['server']}>" for key in keys}
    session.record("POST token-keys/rotate")
    session.record("DELETE token-keys/{}", value=keys[0]["id"])


def encryption(session: Session) -> None:
    session.record("GET encryption")
    session.record("POST encryption/enable")
    key_file = session.folder / "pki/secrets.key"
    subprocess.run([session.program, "secrets", "new-key", str(key_file)], check=True, capture_output=True)
    session.aliases[session.do("GET encryption")["members"][0]["newestKey"]] = "<id of the new key>"
    session.aliases[key_file.read_text()] = "<secrets.key>"
    session.record("POST encryption/rotate", by_type="generationIds")
    session.record("POST shred?namespace=shop-a&name=login")


def membership(session: Session) -> None:
    address = f"127.0.0.1:{PORT + 5}"
    invited = session.record("POST members", {"name": "real", "address": address}, by_type="token")
    session.record("GET members", by_type="lag")
    session.record("GET members/real/history", by_type="address")
    flags = [f"--listen={address}", f"--join={invited['servers'][0]}", f"--token={invited['token']}", *invited["flags"]]
    session.spawn("server", f"--data-dir={session.folder}/real", *flags)
    session.wait("GET members", is_healthy)
    session.record("POST members/real/promote", by_type="lag")
    session.record("POST members/real/remove", by_type="lag")
    session.record("POST members/transfer-leader", {"to": "server-2"}, by_type="lag answers")

    # These two never start.
    invited = session.do("POST members", {"name": "invited", "address": f"127.0.0.1:{PORT + 6}"})
    session.record("POST join", {"token": invited["token"], "certificateRequest": signing_request(session)})
    token, server = session.do("POST tokens", {"role": "server"})["token"], {"name": "uninvited", "address": f"127.0.0.1:{PORT + 7}"}
    session.record("POST join", {"token": token, "certificateRequest": signing_request(session), "server": server})
    session.record("POST shred?namespace=shop-a&name=rotated", by_type="error")
