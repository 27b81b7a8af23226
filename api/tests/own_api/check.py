"""Checks that every field which the last release answers under /reckon/v1/ keeps its name, type and value.

The program serves a copy of the data directories of 0.2 and gets the requests of `scenario_0_6.py`. With --record, the program must be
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
import scenario_0_6
from session import Session

API = Path(__file__).resolve().parents[2]
DATA = API / "tests/data/released/242065c4.tar.xz"
RECORDED = DATA.with_name("6ac9190b.answers.jsonl")
# What was added since the release. Any other new field is a difference, such as a null where the release sent nothing.
NEW_FIELDS = {"confirmation", "differingSettings", "elsewhere", "serverEvents", "settings", "volumesWithoutBackup"}
# The session's setting was the release's default, so only now is it among the flags for a new server.
NEW_FLAG = "--manual-upgrade=false"
# Once this object exists, a new server inherits the values of these flags, so no answer lists them.
SETTINGS = "/apis/reckon.dev/v1/clustersettings/cluster"
INHERITED_FLAGS = ("--archive=", "--node-grace=", "--election-timeout=")
# The routes that the last release lacks, and those that only a mirror serves.
UNCOMPARED_ROUTES = {
    "GET /reckon/v1/node-requests",
    "GET /reckon/v1/yaml",
    "POST /reckon/v1/source-admission",
    "POST /reckon/v1/source-audit",
}


def differences(path: str, old: Any, new: Any) -> Iterator[str]:
    if path.endswith(".body.flags") and isinstance(old, list) and isinstance(new, list):
        old = [flag for flag in old if not flag.startswith(INHERITED_FLAGS)]
        new = [flag for flag in new if flag != NEW_FLAG]
    # The search for "settings" also finds the new objects that have that word in their names.
    if "objects?text=" in path and path.endswith(".body.items"):
        new = [item for item in new if "clustersettings" not in json.dumps(item["key"])]

    if isinstance(old, dict) and isinstance(new, dict):
        for name in sorted(old.keys() | (new.keys() - NEW_FIELDS)):
            yield from differences(f"{path}.{name}", old.get(name, "<absent>"), new.get(name, "<absent>"))
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, item in enumerate(old):
            yield from differences(f"{path}[{index}]", item, new[index])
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
    parser.add_argument("program")
    parser.add_argument("--record", action="store_true")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        with tarfile.open(DATA) as archive:
            archive.extractall(folder)
        with Session(arguments.program, Path(folder)) as session:
            session.start()
            if not arguments.record:
                session.wait(f"GET {SETTINGS}", bool)
            scenario_0_6.run(session)
            answers = session.answers()
    if arguments.record:
        RECORDED.write_text("".join(json.dumps(row, separators=(",", ":")) + "\n" for row in answers.items()))
        return
    expected = dict(json.loads(line) for line in RECORDED.read_text().splitlines())
    if scenario.RECORDED_DECISIONS[0] not in answers:
        print("the controllers have changed since the release, so only new rounds were replayed")
        expected = {name: answer for name, answer in expected.items() if name not in scenario.RECORDED_DECISIONS}
    if faults := [*differences("", expected, answers), *uncovered(answers)]:
        sys.exit("\n".join(faults))
    print(f"{len(answers)} answers are as released")


if __name__ == "__main__":
    main()
