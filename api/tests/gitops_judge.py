#!/usr/bin/env python3
"""Makes mistakes under real Argo CD, follows Reckon's advice, and judges the result: `make test-gitops`. Run it under `.ci/isolated`.

A case is the name of a fixed one, or a seed, names, or both, joined by +. A seed draws all that is not named. With `mirror`,
a case runs on a real Kubernetes, and only the attribution on its mirror is checked. `conditions` stands for all fixed cases about
the conditions under which an undo stands.
"""

import argparse
import concurrent.futures
import contextlib
import os
import random
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from gitops.argo import Argo
from gitops.cases import FIXED_CASES
from gitops.cluster import Cluster, MirroredKubernetes
from gitops.conditions import CONDITIONS
from gitops.judge import Case, Verdict
from gitops.plan import MIRROR, NAMES, ImpossiblePlan, Plan, draw
from gitops.scene import Scene
from lab import rival
from lab.failure import Failure
from lab.machines import require_isolation

DRAWN_CASES = 30
# Of each 30 drawn cases, this many may lack the right lead or the repair.
TOLERATED_MISSES = 2
MIRROR_CASES = ["mirror+bad_commit+two_sources+same_push", "mirror+pruning_edit+set+neighbour_deleted", "mirror+pruned_application+root"]


@dataclass(frozen=True)
class Installation:
    """Cases that need the same installation share one cluster."""

    is_mirrored: bool
    tracking: str
    reserved_for: str

    def name(self) -> str:
        return self.reserved_for or f"{'kubernetes' if self.is_mirrored else 'reckon'}-{self.tracking}"


@dataclass
class Job:
    word: str
    plan: Plan
    verdict: Verdict = field(default_factory=Verdict)

    def installation(self) -> Installation:
        is_alone = self.word in FIXED_CASES and FIXED_CASES[self.word].needs_own_cluster
        return Installation(MIRROR in self.word.split("+"), self.plan.tracking, self.word if is_alone else "")

    def is_drawn(self) -> bool:
        return self.word not in FIXED_CASES and not self.installation().is_mirrored


@contextlib.contextmanager
def installed(installation: Installation, folder: Path, manifests: Path) -> Iterator[Argo]:
    folder.mkdir()
    cluster = MirroredKubernetes(folder) if installation.is_mirrored else Cluster(folder)
    argo = Argo(cluster)
    with cluster.processes, argo.processes:
        cluster.start()
        cluster.add_people()
        argo.install(manifests / "argo-cd/01-install.yaml.gz", installation.tracking)
        if isinstance(cluster, MirroredKubernetes):
            cluster.start_mirror()
        argo.start()
        yield argo


def play(job: Job, scene: Scene, options: argparse.Namespace) -> None:
    if job.word in FIXED_CASES:
        FIXED_CASES[job.word].check(scene)
        return

    case = Case(scene, job.verdict)
    case.make_mistake()
    if job.installation().is_mirrored:
        case.check_mirror()
    elif not options.no_repair:
        case.repair()


def play_and_report(job: Job, argo: Argo, name: str, options: argparse.Namespace) -> None:
    begin = time.monotonic()
    scene = Scene(argo, name, job.plan)
    try:
        play(job, scene, options)
    except Failure as error:
        job.verdict.failures.append(str(error))
    except (OSError, LookupError):
        job.verdict.failures.append(traceback.format_exc())

    complaints = job.verdict.complaints()
    heading = f"{job.word} {'FAILED' if complaints else 'passed'} in {time.monotonic() - begin:.0f} s, as {name}: {' '.join(job.plan.names())}"
    lines = [heading, *(f"  {complaint}" for complaint in complaints)]
    transcript = "\n".join([*lines, *scene.transcript])
    (argo.folder.parent / f"{job.word}.txt").write_text(transcript + "\n")
    print(transcript if complaints or options.verbose else heading, flush=True)


def play_all(jobs: list[Job], folder: Path, options: argparse.Namespace) -> None:
    for installation in dict.fromkeys(job.installation() for job in jobs):
        with installed(installation, folder / installation.name(), options.manifests) as argo:
            threads = concurrent.futures.ThreadPoolExecutor(options.jobs)
            try:
                own = {f"case{number}": job for number, job in enumerate(jobs, 1) if job.installation() == installation}
                for future in [threads.submit(play_and_report, job, argo, name, options) for name, job in own.items()]:
                    future.result()
            finally:
                threads.shutdown(wait=False, cancel_futures=True)

            if options.keep:
                print(f"Until Ctrl-C: sudo nsenter --net --target {os.getpid()} env KUBECONFIG={argo.cluster.history_kubeconfig} bash", flush=True)
                signal.pause()


def summary(drawn: list[Verdict]) -> str:
    right = sum(not it.complaints() for it in drawn)
    led = sum(not (it.wrong_leads or it.failures) for it in drawn)
    repaired = sum(not (it.unrepaired or it.failures) for it in drawn)
    false = sum(bool(it.false_successes) for it in drawn)
    lost = sum(bool(it.lost_volumes) for it in drawn)
    return f"Of {len(drawn)} drawn cases, {right} were right: {led} led to the culprit, {repaired} were repaired, {false} had a false success, {lost} lost a volume."


def is_passed(jobs: list[Job]) -> bool:
    missed = [job for job in jobs if job.verdict.complaints()]
    tolerated = sum(job.is_drawn() for job in jobs) * TOLERATED_MISSES // DRAWN_CASES
    return len(missed) <= tolerated and all(job.is_drawn() and not job.verdict.is_intolerable() for job in missed)


def main() -> str | None:
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"Fixed cases: {', '.join(FIXED_CASES)}. Names: {MIRROR}, {', '.join(NAMES)}.")
    parser.add_argument("reckon", type=Path)
    parser.add_argument("manifests", type=Path, help="the folder of other projects' manifests")
    parser.add_argument("cases", nargs="*", help=f"[default: the fixed cases, {DRAWN_CASES} new seeds, and three cases on a mirror]")
    parser.add_argument("--jobs", type=int, default=4, help="the number of cases that run at the same time [default: 4]")
    parser.add_argument("--verbose", action="store_true", help="also print the commands and outputs of the cases that pass")
    parser.add_argument("--keep", action="store_true", help="leave the first cluster running after its cases, and keep the logs")
    parser.add_argument("--no-repair", action="store_true", help="with --keep: end each drawn case after its mistake")
    rival.add_option(parser)
    options = parser.parse_intermixed_args()
    rival.select(options.rival)
    options.manifests = options.manifests.resolve()
    words = options.cases or [*FIXED_CASES, *map(str, random.sample(range(10**6), DRAWN_CASES)), *MIRROR_CASES]
    words = [case for word in words for case in (CONDITIONS if word == "conditions" else [word])]
    try:
        jobs = [Job(word, FIXED_CASES[word].plan if word in FIXED_CASES else draw(word)) for word in words]
    except ImpossiblePlan as error:
        parser.error(str(error))
    if options.no_repair and not options.keep:
        parser.error("--no-repair needs --keep")
    require_isolation()

    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    folder = Path(tempfile.mkdtemp(prefix="gitops"))
    print(f"The logs are in {folder}, and stay after a failure.", flush=True)
    (folder / "reckon").symlink_to(options.reckon.resolve())
    os.environ.update(PATH=f"{folder}:{os.environ['PATH']}", HOME=str(folder), no_proxy="*")
    try:
        play_all(jobs, folder, options)
    except Failure as error:
        return str(error)

    if drawn := [job.verdict for job in jobs if job.is_drawn()]:
        print(summary(drawn))
    if missed := [job.word for job in jobs if job.verdict.complaints()]:
        print(f"Repeat the cases that failed with: make test-gitops ARGS='{' '.join(missed)}'")
    else:
        shutil.rmtree(folder)
    return None if is_passed(jobs) else "FAILED"


if __name__ == "__main__":
    sys.exit(main())
