#!/usr/bin/env python3
"""Replays recorded exchanges with kube-apiserver against another API server, and counts how many it answers the same.

    replay.py --kubeconfig FILE [--only 'crud/*'] [--verbose] [--jobs N] [--json FILE] [--min-same N] [DIR...]

DIR holds scenarios (*.json, in any depth); by default api/tests/data/exchanges. README.md explains how to read what
is printed. Exit status: 0 when all exchanges are the same (or at least --min-same of them), 1 when not, 2 when nothing could be run.
"""

import argparse
import concurrent.futures
import fnmatch
import json
import os
import sys
import time
import traceback

from differences import ABSENT, Difference, differences
from scenario import Outcome, Scenario
from server import NoAnswer, Server

SHOWN = 6  # differences shown for an exchange, unless --verbose
STATUS_FIELDS = ("kind", "apiVersion", "status", "reason", "code")  # what `compare: ["reason"]` looks at


def main():
    options = parse_options()
    documents = load_scenarios(options.directories, options.only)
    if not documents:
        print("no scenarios found", file=sys.stderr)
        return 2
    try:
        server = Server(options.kubeconfig)
        server.send("GET", "/version")
    except (NoAnswer, OSError, KeyError, StopIteration) as error:
        print(f"cannot use {options.kubeconfig}: {error}", file=sys.stderr)
        return 2
    results = []
    started = time.monotonic()
    for name, judged in run_all(documents, server, options.jobs):
        results += judged
        report(name, judged, options.verbose)
    counts = summarise(results)
    print_areas(results)
    same, total = counts["same"], len(results)
    print(f"exchanges: {same} same, {counts['differ']} differ, {counts['error']} errors of {total}")
    if options.json:
        with open(options.json, "w", encoding="utf-8") as file:
            summary = {**counts, "total": total, "seconds": round(time.monotonic() - started, 1)}
            json.dump({"summary": summary, "exchanges": results}, file, indent=1, default=vars)
    enough = total if options.min_same is None else options.min_same
    return 0 if same >= enough else 1


def parse_options():
    here = os.path.dirname(os.path.abspath(__file__))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--kubeconfig", required=True, help="how to reach the server, as an administrator")
    parser.add_argument("--only", action="append", default=[], metavar="GLOB", help="area/scenario to run, for example 'crud/*'; may be repeated")
    parser.add_argument("--verbose", action="store_true", help="show every difference in full, and the request")
    parser.add_argument("--jobs", type=int, default=1, help="scenarios to run at once (those marked `alone` still run alone)")
    parser.add_argument("--json", metavar="FILE", help="also write the results there")
    parser.add_argument("--min-same", type=int, metavar="N", help="succeed when at least N exchanges are the same")
    parser.add_argument("directories", nargs="*", default=[os.path.join(here, "../../data/exchanges")], metavar="DIR")
    return parser.parse_args()


def load_scenarios(directories, only):
    """[(area/name, document)], sorted. The area is the folder that the file lies in."""
    found = []
    for directory in directories:
        for folder, _, files in os.walk(directory):
            for file_name in files:
                if not file_name.endswith(".json"):
                    continue
                name = f"{os.path.basename(folder)}/{file_name[:-5]}"
                if only and not any(fnmatch.fnmatch(name, glob) for glob in only):
                    continue
                with open(os.path.join(folder, file_name), encoding="utf-8") as file:
                    found.append((name, json.load(file)))
    return sorted(found, key=lambda each: each[0])


def run_all(documents, server, jobs):
    """Yields (name, judged exchanges) as scenarios finish; first those that must run alone."""
    together = []
    for name, document in documents:
        if document.get("alone") or jobs <= 1:
            yield name, run_one(name, document, server)
        else:
            together.append((name, document))
    with concurrent.futures.ThreadPoolExecutor(max_workers=max(jobs, 1)) as pool:
        running = {pool.submit(run_one, name, document, server): name for name, document in together}
        for done in concurrent.futures.as_completed(running):
            yield running[done], done.result()


def run_one(name, document, server):
    try:
        outcomes = Scenario(document, server).run()
    except Exception:  # a defect here must not hide the other scenarios' results
        traceback.print_exc()
        outcomes = [Outcome(step, error="the replay itself failed, see above") for step in document["steps"]]
    return [judge(name, index, outcome) for index, outcome in enumerate(outcomes)]


def judge(name, index, outcome):
    step = outcome.step
    judged = {
        "scenario": name,
        "step": step.get("id", str(index)),
        "request": f"{step['method']} {step['path']}",
        "result": "same",
        "differences": [],
    }
    if outcome.error:
        judged.update(result="error", differences=[Difference("", "an answer", outcome.error)])
    elif outcome.missing:
        judged.update(result="differ", differences=[Difference("(not sent)", "an earlier answer to use", outcome.missing)])
    else:
        found = compare(step, outcome.answer)
        judged.update(result="differ" if found else "same", differences=found)
    return judged


def compare(step, answer):
    """The step's `compare` says what of the answer counts; without one everything that was recorded does."""
    expect = step.get("expect")
    if expect is None:
        return [Difference("", "a recorded answer", ABSENT)]
    modes = [mode for mode in step.get("compare", []) if mode != "managedFields"] or ["full"]
    found = differences(expect["status"], answer["status"], "(HTTP status)")
    if modes != ["status"]:
        found += differences(expect.get("headers", {}), answer["headers"], "(headers)")
    expected, got = expect.get("body"), answer["body"]
    if found and found[0].path == "(HTTP status)":
        # An answer of another kind: say what it was, and not every field that the expected one had.
        got_message = got.get("message", got.get("kind")) if isinstance(got, dict) else got
        return found + [Difference("(answer)", message_or_kind(expected), got_message)]
    if "reason" in modes:
        return found + differences(status_fields(expected), status_fields(got))
    for mode in ("full", "subset", "shape"):
        if mode in modes:
            found += differences(expected, got, subset=mode == "subset", shape=mode == "shape")
    return found


def message_or_kind(body):
    return body.get("message", body.get("kind")) if isinstance(body, dict) else body


def status_fields(body):
    return {field: body[field] for field in STATUS_FIELDS if field in body} if isinstance(body, dict) else body


def report(name, judged, verbose):
    for each in judged:
        if each["result"] == "same":
            continue
        shown = each["differences"] if verbose else each["differences"][:SHOWN]
        more = len(each["differences"]) - len(shown)
        if verbose:
            print(f"{each['result']} {name} {each['step']}: {each['request']}")
            for difference in shown:
                print(f"    {difference.path or '(answer)'}\n        expected {difference.expected!r}\n        got      {difference.got!r}")
        else:
            text = "; ".join(str(difference) for difference in shown)
            print(f"{each['result']} {name} {each['step']}: {text}{f'; and {more} more' if more else ''}")
        sys.stdout.flush()


def summarise(results):
    return {kind: sum(1 for each in results if each["result"] == kind) for kind in ("same", "differ", "error")}


def print_areas(results):
    areas = {}
    for each in results:
        areas.setdefault(each["scenario"].split("/")[0], []).append(each)
    for area, of_area in sorted(areas.items()):
        print(f"  {area}: {summarise(of_area)['same']} of {len(of_area)} same")


if __name__ == "__main__":
    sys.exit(main())
