"""The requests whose answers are compared with those of 0.5: all of `scenario_0_4.py`, and routes and parameters that 0.5 added."""

from collections.abc import Callable

import scenario_0_4
from scenario import SETTINGS, manifest
from session import Session

# Fields that 0.5 added to older routes, and that differ in each run.
VARYING = "certificates.serial certificates.validFrom certificates.expires yes.command no.command"


def run(session: Session, *more: Callable[[Session], None]) -> None:
    session.varying += VARYING.split()
    scenario_0_4.run(session, investigation, audit, undo, *more)


def investigation(session: Session) -> None:
    for path in [
        "objects?text=settings",
        "objects?text=db&namespace=shop-a",
        # A deleted ServiceAccount.
        "objects?text=default&namespace=gone",
        "faults?at=260&affectedBy=244&alsoBy=245,246&baseline=240&probes=true",
        f"changes?{SETTINGS}&since=238&until=495&happened=true&limit=2",
        "revision?parse=2020-01-02T03:04:05",
    ]:
        session.record(f"GET {path}")


def audit(session: Session) -> None:
    for query in ["until=495", "role=ann&namespace=shop-a&since=495", "verb=get&resource=pods&subresource=log&namespace=shop-a&until=495"]:
        session.record(f"GET holders?{query}", by_type="address id term")

    # Bob's certificate is revoked. Its description has its serial number.
    varying = "address id term rulesChanged.actor.name rulesChanged.happened"
    session.record("GET rights?user=bob&namespace=shop-a", by_type=f"{varying} subject")
    # The administrator has issued it. The other items are access records, whose order varies.
    rights = session.record("GET rights?user=admin&namespace=shop-a", by_type=f"{varying} access.detail issued.happened")
    rights["issued"] = [it for it in rights["issued"] if it["intent"] == "Create"]


def undo(session: Session) -> None:
    path = "/api/v1/namespaces/shop-a/configmaps/settings"
    written = [session.do(f"PUT {path}", manifest("v1", "ConfigMap", "settings", data={"mode": mode, "size": mode})) for mode in "ef"]
    first, second = (int(it["metadata"]["resourceVersion"]) for it in written)
    key = {"resource": "configmaps", "namespace": "shop-a", "name": "settings"}
    # The undo of the first change has a conflict.
    requests: list[dict[str, object]] = [
        {"undo": {"revision": first}, "keep": [key]},
        {"undo": {"revision": first}, "revert": [key]},
        {"undo": {"revision": first, "revertConflicts": True}},
        {"undo": {"revision": second, "onlyFields": ["data.size"]}, "restart": True},
    ]
    for request in requests:
        session.record("POST restore", request | {"dryRun": True}, by_type="why")
