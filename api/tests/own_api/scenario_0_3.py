"""The requests whose answers are compared with those of 0.3: all of `scenario.py`, and the routes and parameters that 0.3 added."""

import json
import subprocess
from collections.abc import Callable

import scenario
from scenario import POD, SETTINGS, files, manifest
from session import Session

LEVEL = 7
# Fields that 0.3 added to older routes, and that depend on the build or on the machine.
VARYING = "version commit supportedLevel history.bytes ageS growthBytesPerDay lastPassBytes"


def run(session: Session, *more: Callable[[Session], None]) -> None:
    session.varying += VARYING.split()
    session.wait("GET status", lambda it: it["level"] >= LEVEL and it["scrub"]["lastPass"] and not it["scrub"]["running"])
    scenario.run(session, investigation, undo, *more, administration, first=wait_for_default_roles)


def wait_for_default_roles(session: Session) -> None:
    """A new leader updates them within ten seconds."""
    path = "/apis/rbac.authorization.k8s.io/v1/clusterroles/reckon:basic-user"
    session.wait(f"GET {path}", lambda it: any("plans" in rule.get("resources", []) for rule in it["rules"]))


def investigation(session: Session) -> None:
    for path in [
        "health?namespace=shop-a&from=238&to=495",
        f"why?{POD}&diagnose=true&at=495",
        "why?resource=apps/deployments&namespace=shop-a&name=web&diagnose=true&at=260",
        "changes?since=238&until=495&namespace=shop-a&summarize=true&limit=5",
    ]:
        session.record(f"GET {path}")
    session.record("GET rights?user=ann&namespace=shop-a", by_type="address id term rulesChanged.actor.name")
    session.record("GET why?resource=pods&name=pending&diagnose=true", by_type="address id term undo")
    settings = manifest("v1", "ConfigMap", "settings", data={"mode": "planned"})
    for body in [files(settings), {"drain": ["simulated-1"]}]:
        session.record("POST plan?namespace=shop-a&fieldManager=m&force=true", body)["items"].sort(key=lambda it: (it["consequence"], it["key"]["name"]))


def undo(session: Session) -> None:
    path = "/api/v1/namespaces/shop-a/configmaps/settings"
    first, second = (int(session.do(f"PUT {path}", manifest("v1", "ConfigMap", "settings", data={"mode": mode}))["metadata"]["resourceVersion"]) for mode in "ab")
    # The first is a conflict.
    for revision, dry_run in [(first, True), (second, True), (second, False)]:
        session.record("POST restore", {"undo": {"revision": revision}, "dryRun": dry_run}, by_type="why")
    session.record(f"GET changes?{SETTINGS}&limit=1", by_type="address continue intentText")


def administration(session: Session) -> None:
    session.record("GET openapi.json", by_type="paths components info")
    session.record("GET upgrade", by_type="level")
    session.record("POST upgrade/finish", by_type="level previousLevel")
    session.record("POST clock", {"dryRun": True}, by_type="stepMs")
    session.record("GET usage?limit=1", by_type="name bytes changes")
    session.record("POST retention", {"renewals": "100y", "resources": {"events": "100y"}, "dryRun": True})
    session.record("GET retention")
    # Only the program can make a key, so its command sends this request and prints the answer.
    command = [session.program, "recovery-key", "create", "recovery.key", "--kubeconfig=admin.kubeconfig", "--output=json"]
    answer = json.loads(subprocess.check_output(command, cwd=session.folder))
    session.aliases[answer["keyId"]] = "<id of the recovery key>"
    session.records.append(("POST recovery-key", {"code": 200, "body": answer}, []))
    session.record("GET backup/recovery", by_type="magic")
