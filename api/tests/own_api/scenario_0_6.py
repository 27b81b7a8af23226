"""The requests whose answers are compared with those of 0.6: all of `scenario_0_5.py`, and parameters that 0.6 added."""

import scenario_0_5
from scenario import files, manifest
from session import Session

# Fields that 0.6 added, and that differ in each run.
VARYING = "coverage.text searched.from searched.to actor.credential unseen.what"


def run(session: Session) -> None:
    session.varying += VARYING.split()
    scenario_0_5.run(session, searches, plan)


def searches(session: Session) -> None:
    for query in ["credential=JTI%3Dunknown", "commit=0123abcd"]:
        session.record(f"GET changes?{query}&until=495")
    session.record("GET holders?verb=get,delete&resource=secrets&namespace=shop-a&until=495", by_type="address id term")


def plan(session: Session) -> None:
    settings = manifest("v1", "ConfigMap", "settings", data={"mode": "assumed"})
    assumed = {"resource": "secrets", "namespace": "shop-a", "name": "later"}
    session.record("POST plan?namespace=shop-a&fieldManager=m&force=true", files(settings) | {"at": "495", "assume": [assumed]})
