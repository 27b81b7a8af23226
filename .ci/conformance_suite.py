"""Runs Kubernetes' end-to-end tests against $KUBECONFIG, each in a process of its own, and prints the count by SIG."""

import argparse
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

# After its timeout, a test gets this long for each clean-up step.
GRACE_S = 15
# A process that is still there this long after the timeout is killed.
KILL_AFTER_S = 4 * GRACE_S
LISTING_S = 300


@dataclass(frozen=True)
class Result:
    name: str
    # passed, failed, timedout, panicked, skipped or unknown
    state: str
    message: str
    log: Path


def verdict(code: int, output: str) -> tuple[str, str]:
    """The state and the message of the one test that a process ran. A report would list every test, and take seconds to write."""
    if code == 0 and "SUCCESS! -- 1 Passed |" in output:
        return "passed", ""
    if found := re.search(r"^  \[(FAILED|TIMEDOUT|PANICKED|SKIPPED)\] (?!in \[)(.*(?:\n(?!  In \[).*){0,4})", output, re.MULTILINE):
        return found[1].lower(), found[2]
    if "Suite Timeout Elapsed" in output:
        return "timedout", "the time was over before the test started"
    if code == 0:
        return "unknown", "the name does not select exactly one test"
    return "failed", f"the suite exited with {code}"


def read_list(path: Path) -> dict[str, float]:
    """Each line has a test's name, and after a tab perhaps the seconds that it usually takes."""
    tests = {}
    for line in path.read_text().splitlines():
        if line.strip() and not line.startswith("#"):
            name, *rest = line.split("\t")
            tests[name.strip()] = float(rest[0]) if rest and re.fullmatch(r"\d+(\.\d+)?", rest[0]) else 0.0
    return tests


class Suite:
    def __init__(self, e2e: str, kubectl: str, logs: Path) -> None:
        nodes = subprocess.check_output([kubectl, "get", "nodes", "-o", "name"]).splitlines()
        self.logs = logs
        # Without the two flags about nodes, the suite does not start on a cluster that has none.
        self.command = [
            e2e,
            f"--kubeconfig={os.environ['KUBECONFIG']}",
            f"--kubectl-path={kubectl}",
            "--provider=skeleton",
            "--allowed-not-ready-nodes=-1",
            f"--num-nodes={len(nodes)}",
            "--dump-logs-on-failure=false",
            "--ginkgo.no-color",
            "--ginkgo.silence-skips",
        ]

    def invoke(self, flags: list[str], log: Path, timeout_s: int) -> int:
        limits = [f"--ginkgo.timeout={timeout_s}s", f"--ginkgo.grace-period={GRACE_S}s"]
        with log.open("wb") as output:
            command = [*self.command, *flags, *limits]
            return subprocess.call(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, timeout=timeout_s + KILL_AFTER_S)

    def conformance_tests(self) -> list[str]:
        log = self.logs / "listing.log"
        with tempfile.TemporaryDirectory() as folder:
            report = Path(folder) / "report.json"
            flags = ["--ginkgo.dry-run", r"--ginkgo.focus=\[Conformance\]", f"--ginkgo.json-report={report}"]
            if self.invoke(flags, log, LISTING_S) != 0 or not report.exists():
                sys.exit(f"conformance: failed to list the tests; see {log}")
            specs = json.loads(report.read_bytes())[0]["SpecReports"]
        selected = [spec for spec in specs if spec["LeafNodeType"] == "It" and spec["State"] == "passed"]
        return sorted(" ".join([*(spec["ContainerHierarchyTexts"] or []), spec["LeafNodeText"]]) for spec in selected)

    def run(self, number: int, name: str, timeout_s: int) -> Result:
        log, started = self.logs / f"{number:03}.log", time.monotonic()
        # Go accepts fewer escapes than re.escape writes.
        pattern = re.sub(r"[][\\.*^$()+?{}|]", r"\\\g<0>", name)
        try:
            code = self.invoke([f"--ginkgo.focus=^Kubernetes e2e suite {pattern}$"], log, timeout_s)
            state, message = verdict(code, log.read_text(errors="replace"))
        except subprocess.TimeoutExpired:
            state, message = "timedout", "the process was killed"
        line = f"{state}\t{time.monotonic() - started:.0f}\t{log.name}\t{name}\n"
        print(line, end="", flush=True)
        with (self.logs / "results.tsv").open("a") as results:
            results.write(line)
        return Result(name, state, message, log)


def summary(results: list[Result]) -> str:
    """A test that skips itself has not passed."""
    lines = []
    by_sig: dict[str, list[bool]] = {}
    for result in sorted(results, key=lambda result: result.name):
        sig = re.search(r"\[(sig-[^]]+)\]", result.name)
        by_sig.setdefault(sig[1] if sig else "other", []).append(result.state == "passed")
        if result.state != "passed":
            lines += [f"{result.state}: {result.name}", f"    {' '.join(result.message.split())[:300]}", f"    {result.log}"]
    lines += [f"  {sig}: {sum(passed)} of {len(passed)}" for sig, passed in sorted(by_sig.items())]
    lines.append(f"conformance: {sum(map(sum, by_sig.values()))} of {len(results)} passed")
    return "\n".join(lines) + "\n"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--e2e", required=True)
    parser.add_argument("--kubectl", required=True)
    parser.add_argument("--logs", required=True, type=Path)
    parser.add_argument("--jobs", required=True, type=int)
    parser.add_argument("--timeout", required=True, type=int)
    parser.add_argument("--list", type=Path)
    parser.add_argument("--skip")
    args = parser.parse_args()
    if args.jobs < 1 or args.timeout < 1:
        parser.error("JOBS and TIMEOUT must be at least 1")
    try:
        skip = re.compile(args.skip) if args.skip else None
    except re.error as error:
        parser.error(f"SKIP is not a regular expression: {error}")

    suite = Suite(args.e2e, args.kubectl, args.logs)
    usual_s = read_list(args.list) if args.list else dict.fromkeys(suite.conformance_tests(), 0.0)
    numbers = {name: number for number, name in enumerate(usual_s, 1) if not (skip and skip.search(name))}
    if not numbers:
        print("conformance: no test is selected", file=sys.stderr)
        return 2
    print(f"conformance: running {len(numbers)} tests, and skipping {len(usual_s) - len(numbers)}", flush=True)
    (args.logs / "results.tsv").write_text("")

    def run(name: str) -> Result:
        return suite.run(numbers[name], name, max(args.timeout, int(2 * usual_s[name])))

    with ThreadPoolExecutor(args.jobs) as pool:
        results = list(pool.map(run, [name for name in numbers if "[Serial]" not in name]))
    results += [run(name) for name in numbers if "[Serial]" in name]
    text = summary(results)
    (args.logs / "summary.txt").write_text(text)
    print(f"\n{text}conformance: the logs are in {args.logs}")
    return 0 if all(result.state == "passed" for result in results) else 1


if __name__ == "__main__":
    sys.exit(main())
