"""Checks that every field which a release answers under /reckon/v1/ keeps its name, type and value.

The program serves a copy of the data directories of 0.2 and gets the requests of `scenario.py`. With --record, the program must be
the release, and its answers become the expected ones. Needs openssl, and the ports 27443 to 27450.
"""

import argparse
import json
import re
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import scenario
import scenario_0_3
import scenario_0_4
import scenario_0_5
import scenario_0_6
from session import Session

API = Path(__file__).resolve().parents[2]
DATA = API / "tests/data/released/242065c4.tar.xz"
COMMITS = {"0.2": "242065c4", "0.3": "ba7ad3fa", "0.4": "e1447dfc", "0.5": "e0069305", "0.6": "6ac9190b"}
SCENARIOS = {"0.2": scenario, "0.3": scenario_0_3, "0.4": scenario_0_4, "0.5": scenario_0_5, "0.6": scenario_0_6}
# What was added since each release. Any other new field is a difference, such as a null where the release sent nothing.
NEW_FIELDS: dict[str, set[str]] = {
    "0.2": {"version", "commit", "scrub", "recovery", "discards", "history", "retentionFlags", "holds", "access", "supportedLevel", "flags"},
    "0.3": {"proof", "keyedPath", "exitCode", "questions", "cures", "recent", "DynamicResources"},
    "0.4": {"certificates", "resilience", "state", "repair", "run", "nearby", "otherFaults", "watched", "unknown", "stopped", "notBack", "rollout"},
    "0.5": {"changesSince", "detailed", "unjudged", "waits", "coverage", "credential", "binding", "refusal", "notCounted"},
}
# Values that describe what the program itself writes. At its start it adds 4 roles with their bindings for Kubernetes 1.37, and extends 5.
NEW_VALUES: dict[str, Any] = {".GET rights?user=ann&namespace=shop-a.body.items[0].rulesChanged.happened": "15 objects changed"}
# Releases before 0.6 examined the whole cluster here, and not the one workload that the event can reach.
NEW_VALUES |= {f".GET faults?at=260&affectedBy=244{more}.body.checked": 1 for more in ("", "&alsoBy=245,246&baseline=240&probes=true")}
# Releases before 0.5 advised deleting the failing object here. These values must now be null.
WITHDRAWN_ADVICE = re.compile(r"\.GET (why|faults)\?\S*(at=260|name=pending)\S*\.diagnosis\.causes\[0]\.undo")
# The answer to a conflict has gained these, which other answers of 0.4 had already.
NEW_PATHS = {".POST restore #2.body.cures", ".POST restore #2.body.questions"}
# A user's rights list the issued credentials, and now say that the recorded data does not cover all of them.
NEW_PATHS |= {f".GET rights?user={user}&namespace=shop-a.body.unseen" for user in ("admin", "ann", "bob")}
# The routes that the last release lacks, and those that only a mirror serves.
UNCOMPARED_ROUTES = {"POST /reckon/v1/source-audit", "POST /reckon/v1/source-admission"}


def differences(path: str, old: Any, new: Any, new_fields: set[str]) -> Iterator[str]:
    old = NEW_VALUES.get(path, old)
    if WITHDRAWN_ADVICE.fullmatch(path):
        old = "<NoneType>" if old in ("<str>", "<NoneType>") else None
    if path in NEW_PATHS and old == "<absent>":
        return
    if isinstance(old, dict) and isinstance(new, dict):
        for name in sorted(old.keys() | (new.keys() - new_fields)):
            yield from differences(f"{path}.{name}", old.get(name, "<absent>"), new.get(name, "<absent>"), new_fields)
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, item in enumerate(old):
            yield from differences(f"{path}[{index}]", item, new[index], new_fields)
    elif type(old) is not type(new) or old != new:
        yield f"{path}: was {json.dumps(old):.300}, is {json.dumps(new):.300}"


def uncovered(answers: dict[str, Any]) -> Iterator[str]:
    succeeded = [name.split("?")[0].split(" #")[0] for name, answer in answers.items() if answer["code"] < 300]
    for path, methods in json.loads((API / "base/protocol/openapi.json").read_text())["paths"].items():
        for route in {f"{method.upper()} {path}" for method in methods} - UNCOMPARED_ROUTES:
            pattern = route.replace("/reckon/v1/", "").replace("{name}", "[^/]+")
            if not any(re.fullmatch(pattern, request) for request in succeeded):
                yield f"{route}: no successful request was compared"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", choices=COMMITS)
    parser.add_argument("program")
    parser.add_argument("--record", action="store_true")
    arguments = parser.parse_args()
    release = arguments.release
    recorded = DATA.with_name(f"{COMMITS[release]}.answers.jsonl")
    with tempfile.TemporaryDirectory() as folder:
        with tarfile.open(DATA) as archive:
            archive.extractall(folder)
        with Session(arguments.program, Path(folder)) as session:
            session.start()
            SCENARIOS[release].run(session)
            answers = session.answers()
    if arguments.record:
        recorded.write_text("".join(json.dumps(row, separators=(",", ":")) + "\n" for row in answers.items()))
        return
    expected = dict(json.loads(line) for line in recorded.read_text().splitlines())
    if scenario.RECORDED_DECISIONS[0] not in answers:
        print("the controllers have changed since the release, so only new rounds were replayed")
        expected = {name: answer for name, answer in expected.items() if name not in scenario.RECORDED_DECISIONS}
    new_fields = set().union(*(names for since, names in NEW_FIELDS.items() if since >= release))
    if faults := [*differences("", expected, answers, new_fields), *(uncovered(answers) if release == max(COMMITS) else [])]:
        sys.exit("\n".join(faults))
    print(f"{len(answers)} answers are as released")


if __name__ == "__main__":
    main()
