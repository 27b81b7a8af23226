"""The requests whose answers are compared with those of 0.4: all of `scenario_0_3.py`, and routes and parameters that 0.4 added."""

from collections.abc import Callable

import scenario_0_3
from scenario import files, manifest
from session import Session

# Fields that 0.4 added to older routes, and that have a new revision as text.
VARYING = "cures.command request.at"


def run(session: Session, *more: Callable[[Session], None]) -> None:
    session.varying += VARYING.split()
    scenario_0_3.run(session, investigation, undo, *more)


def investigation(session: Session) -> None:
    for query in ["namespace=shop-a&at=260", "at=495", "at=260&affectedBy=244"]:
        session.record(f"GET faults?{query}")
    settings = manifest("v1", "ConfigMap", "settings", data={"mode": "planned"})
    session.record("POST plan?namespace=shop-a&fieldManager=m&force=true", files(settings) | {"at": "495"})


def undo(session: Session) -> None:
    path = "/api/v1/namespaces/shop-a/configmaps/settings"
    written = [session.do(f"PUT {path}", manifest("v1", "ConfigMap", "settings", data={"mode": mode})) for mode in "cd"]
    first, second = (it["metadata"]["resourceVersion"] for it in written)
    for selection in [{"revision": int(first), "revisions": [int(second)]}, {"user": "admin", "since": first, "until": second, "field": "data.mode"}]:
        session.record("POST restore", {"undo": selection, "dryRun": True})
