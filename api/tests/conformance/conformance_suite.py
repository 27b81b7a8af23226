"""Runs Kubernetes' end-to-end tests, each in a process of its own, and prints the count by SIG.

Without --phase it chooses the tests, and calls itself under ../launcher.py for each phase that has any. [Serial] tests get a cluster
of their own, because they wait for all that other tests have left behind. So does the test of compaction, whose cluster keeps little history.
"""

import argparse
import contextlib
import hashlib
import itertools
import json
import os
import re
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import conformance_images
import conformance_registry
from conformance_results import CHOICES, Record, Result, one_line, part_of

# After its timeout, a test gets this long for each clean-up step.
GRACE_S = 15
# A process that is still there this long after the timeout is killed.
KILL_AFTER_S = 4 * GRACE_S
LISTING_S = 300
CONFORMANCE = r"\[Conformance\]"
# Each phase's further flags for `reckon up`.
PHASES = {"parallel": "", "serial": "", "compaction": "--history-retention 10s"}
WRITE_PAUSE_S = 0.1


def phase_of(name: str) -> str:
    if "has been compacted away" in name:
        return "compaction"
    return "serial" if "[Serial]" in name else "parallel"


@contextlib.contextmanager
def steady_writes(kubectl: str) -> Iterator[None]:
    """The horizon moves only by 100 revisions or more, which an idle cluster takes too long to write."""
    is_over = threading.Event()

    def write() -> None:
        for count in itertools.count():
            subprocess.run([kubectl, "annotate", "--overwrite", "namespace", "default", f"writes={count}"], stdout=subprocess.DEVNULL, check=False)
            if is_over.wait(WRITE_PAUSE_S):
                return

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            is_over.set()
        writer.result()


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


def invoke(command: list[str], log: Path, timeout_s: int) -> int:
    flags = ["--ginkgo.no-color", "--ginkgo.silence-skips", f"--ginkgo.timeout={timeout_s}s", f"--ginkgo.grace-period={GRACE_S}s"]
    with log.open("wb") as output:
        return subprocess.call([*command, *flags], stdin=subprocess.DEVNULL, stdout=output, stderr=output, timeout=timeout_s + KILL_AFTER_S)


def list_tests(e2e: str, suite: str, logs: Path) -> Path:
    """Lists the tests whose names match `suite`, once for a folder of results, and returns the list."""
    name = "tests" if suite == CONFORMANCE else f"tests-{hashlib.sha256(suite.encode()).hexdigest()[:10]}"
    listing, log = logs / f"{name}.txt", logs / "listing.log"
    if listing.exists():
        return listing
    with tempfile.TemporaryDirectory() as folder:
        report = Path(folder) / "report.json"
        flags = ["--ginkgo.dry-run", f"--ginkgo.focus={suite}", f"--ginkgo.json-report={report}"]
        if invoke([e2e, *flags], log, LISTING_S) != 0 or not report.exists():
            sys.exit(f"conformance: failed to list the tests; see {log}")
        specs = json.loads(report.read_bytes())[0]["SpecReports"]
    selected = [spec for spec in specs if spec["LeafNodeType"] == "It" and spec["State"] == "passed"]
    names = sorted(" ".join([*(spec["ContainerHierarchyTexts"] or []), spec["LeafNodeText"]]) for spec in selected)
    listing.write_text("".join(f"{name}\n" for name in names))
    return listing


def serve_images(args: argparse.Namespace, blobs: Path, nodes: list[str]) -> None:
    references = subprocess.check_output([args.e2e, "--list-images"], text=True).split()
    programs = conformance_images.Programs(args.agnhost, args.nginx, args.sample_apiserver, args.etcd)
    url = conformance_registry.serve(blobs, conformance_images.assemble(references, programs, blobs))
    # `reckon up` keeps each agent's data beside the kubeconfig.
    for data in [Path(os.environ["KUBECONFIG"]).parent / node for node in nodes]:
        if data.is_dir():
            conformance_registry.configure(data / "registries", url)


def run_phase(args: argparse.Namespace, names: list[str], usual_s: dict[str, float], record: Record) -> None:
    """Runs the tests against $KUBECONFIG."""
    nodes = subprocess.check_output([args.kubectl, "get", "nodes", "-o", "jsonpath={.items[*].metadata.name}"], text=True).split()
    with Path(args.reckon).open("rb") as program:
        build = hashlib.file_digest(program, "sha256").hexdigest()[:10]
    # Without the two flags about nodes, the suite does not start on a cluster that has none.
    command = [
        args.e2e,
        f"--kubeconfig={os.environ['KUBECONFIG']}",
        f"--kubectl-path={args.kubectl}",
        "--provider=skeleton",
        "--allowed-not-ready-nodes=-1",
        f"--num-nodes={len(nodes)}",
        "--dump-logs-on-failure=false",
    ]

    def run(name: str) -> None:
        if time.time() > args.until:
            return
        log, started = args.logs / record.next_log(name), time.monotonic()
        # Go accepts fewer escapes than re.escape writes.
        pattern = re.sub(r"[][\\.*^$()+?{}|]", r"\\\g<0>", name)
        try:
            code = invoke([*command, f"--ginkgo.focus=^Kubernetes e2e suite {pattern}$"], log, max(args.timeout, int(2 * usual_s[name])))
            state, message = verdict(code, log.read_text(errors="replace"))
        except subprocess.TimeoutExpired:
            state, message = "timedout", "the process was killed"
        seconds = f"{time.monotonic() - started:.0f}"
        print(f"{state}\t{seconds}\t{log.name}\t{name}\n", end="", flush=True)
        record.add(Result(state, seconds, log.name, name, build, one_line(message)))

    with tempfile.TemporaryDirectory() as blobs, ThreadPoolExecutor(args.jobs if args.phase == "parallel" else 1) as pool:
        if args.agnhost:
            serve_images(args, Path(blobs), nodes)
        # The slow ones mostly wait, so they start first.
        list(pool.map(run, sorted(names, key=lambda name: ("[Slow]" not in name, -usual_s[name]))))


def pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(f"not a regular expression: {error}") from error


def positive(text: str) -> int:
    if not text.isdigit() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"expected a number from 1 on, not {text!r}")
    return int(text)


def part(text: str) -> tuple[int, int]:
    found = re.fullmatch(r"(\d+)/(\d+)", text)
    if not found or not 1 <= int(found[1]) <= int(found[2]):
        raise argparse.ArgumentTypeError(f"expected K/N with K from 1 to N, such as 2/6, not {text!r}")
    return int(found[1]), int(found[2])


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="conformance", description=__doc__)
    for name in ["--reckon", "--e2e", "--kubectl"]:
        parser.add_argument(name, required=True)
    for name in ["--list", "--agnhost", "--nginx", "--sample-apiserver", "--etcd"]:
        parser.add_argument(name, type=Path)
    parser.add_argument("--logs", required=True, type=Path)
    parser.add_argument("--jobs", required=True, type=positive)
    parser.add_argument("--timeout", required=True, type=positive)
    parser.add_argument("--minutes", type=positive)
    parser.add_argument("--suite", default=CONFORMANCE, help="without --list: a regular expression for the names of the tests to list")
    parser.add_argument("--focus", type=pattern)
    parser.add_argument("--skip", type=pattern)
    parser.add_argument("--part", type=part, default=(1, 1))
    parser.add_argument("--run", choices=CHOICES, default=CHOICES[0])
    parser.add_argument("--phase", choices=PHASES)
    parser.add_argument("--until", type=float, help="with --phase: the Unix time after which no test starts")
    return parser.parse_args()


def main() -> int:
    args = arguments()
    usual_s = read_list(args.list or list_tests(args.e2e, args.suite, args.logs))
    selected = [
        name
        for name in part_of(list(usual_s), *args.part)
        if (not args.focus or args.focus.search(name)) and not (args.skip and args.skip.search(name))
    ]
    if not selected:
        print("conformance: no test is selected", file=sys.stderr)
        return 2
    record = Record(args.logs)
    chosen = record.choose(selected, args.run)
    phases = {phase: [name for name in chosen if phase_of(name) == phase] for phase in PHASES}
    if args.phase:
        with steady_writes(args.kubectl) if args.phase == "compaction" else contextlib.nullcontext():
            run_phase(args, phases[args.phase], usual_s, record)
        return 0

    print(f"conformance: running {len(chosen)} of {len(usual_s)} tests", flush=True)
    until = time.time() + 60 * args.minutes if args.minutes else float("inf")
    is_complete = True
    for phase, flags in PHASES.items():
        if phases[phase] and is_complete and time.time() < until:
            command = [str(Path(__file__).resolve().parent.with_name("launcher.py")), "run", args.reckon, sys.executable, *sys.argv, f"--phase={phase}", f"--until={until}"]
            cluster_logs = args.logs / time.strftime(f"cluster-%Y%m%d-%H%M%S-{phase}")
            variables = {"RECKON_LOGS": str(cluster_logs), "RECKON_UP": f"{os.environ['RECKON_UP']} {flags}"}
            is_complete = subprocess.call(command, env=os.environ | variables) == 0
    record = Record(args.logs)
    text = record.summary(list(usual_s))
    (args.logs / "summary.txt").write_text(text)
    print(f"\n{text}conformance: the logs are in {args.logs}; to go on from here, set LOGS to that folder")
    return 0 if is_complete and not record.choose(selected, "unpassed") else 1


if __name__ == "__main__":
    sys.exit(main())
