#!/usr/bin/env python3
"""Sends the same generated operations to Reckon and to Kubernetes, and compares the results. Run it under `.ci/isolated`.

A case is FAMILY:COUNT for new seeds, or FAMILY=SEED to repeat one. `controllers`, `scheduler` and `requests` stand for their families,
`sweep` gives each field a bad value, and `faults` checks that the judge notices four injected faults.
"""

import argparse
import concurrent.futures
import contextlib
import dataclasses
import functools
import itertools
import json
import os
import random
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import allocation
import control_planes
import injected_faults
import mutated_requests
import policies
import probes
import report
import scheduling
import settling
import sweep
import workloads
from case import Case
from cluster import Cluster
from injected_faults import FAULTS
from result import Result

sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab import rival

CONTROLLERS = [
    workloads.deployment,
    workloads.replicaset,
    workloads.statefulset,
    workloads.daemonset,
    workloads.job,
    workloads.cronjob,
    policies.budget,
    policies.quota,
    policies.garbage,
    policies.endpoints,
    policies.volumes,
    allocation.provisioning,
    probes.proportional,
    probes.redelete,
    probes.rollback,
]
SCHEDULER = [
    scheduling.placement,
    scheduling.wakeup,
    scheduling.preemption,
    scheduling.storage,
    scheduling.queue,
    allocation.devices,
    allocation.pools,
    probes.obstacle,
    probes.spreading,
]
GENERATORS = {generator.__name__: generator for generator in CONTROLLERS + SCHEDULER}
GROUPS = {
    "controllers": [generator.__name__ for generator in CONTROLLERS],
    "scheduler": [generator.__name__ for generator in SCHEDULER],
    "requests": mutated_requests.FAMILIES,
}
DEFAULT = ["controllers:600", "scheduler:200", "requests:100", "sweep", "faults"]
CASES_FOR_A_FAULT = 8
CASES_FOR_LOST_CLAIMS = 24


def seeds_of(word: str) -> list[tuple[str, int]]:
    family, _, seed = word.partition("=")
    if seed:
        return [(family, int(seed))]
    name, _, count = word.partition(":")
    first = random.randrange(10**8)
    families = itertools.cycle(GROUPS.get(name, [name]))
    return [(next(families), first + number) for number in range(int(count or 1))]


@dataclasses.dataclass
class Judge:
    sides: list[Cluster]
    jobs: int
    out: Path

    @functools.cached_property
    def api(self) -> mutated_requests.Api:
        return mutated_requests.Api(self.sides)

    def new_case(self, family: str, seed: int) -> Case:
        return Case(self.sides, family, seed, f"c{random.getrandbits(40):010x}")

    def run_one(self, family: str, seed: int) -> Result:
        if family in mutated_requests.FAMILIES:
            return self.api.case(family, seed)
        return settling.run(self.new_case(family, seed), GENERATORS[family])

    def results(self, cases: list[Callable[[], Result]]) -> list[Result]:
        """In the order of the cases. Each failure is printed at once."""
        with concurrent.futures.ThreadPoolExecutor(self.jobs) as pool, self.out.open("a") as out:
            running = [pool.submit(case) for case in cases]
            for done in concurrent.futures.as_completed(running):
                result = done.result()
                if failures := result.breaches + result.found:
                    print(json.dumps(dataclasses.asdict(result)), file=out, flush=True)
                    print(f"{report.label(result)}, step {result.steps}: {failures[0][:200]}", flush=True)
        return [case.result() for case in running]

    def run(self, seeds: list[tuple[str, int]]) -> list[Result]:
        return self.results([functools.partial(self.run_one, family, seed) for family, seed in seeds])

    def compare(self, seeds: list[tuple[str, int]]) -> bool:
        """Kubernetes' controllers race with each other, so a difference counts only if it occurs twice. A breach of an invariant counts at once."""
        first = self.run(seeds)
        second = self.run([(it.family, it.seed) for it in first if report.outcome(it) == "differ"])
        for result in second:
            if not result.found:
                print(f"  {report.label(result)} differed only once")

        results = [it for it in first if report.outcome(it) != "differ"] + second
        report.show(results)
        return not any(it.breaches or it.found for it in results)

    def sweep(self) -> bool:
        results = self.results(sweep.cases(self.api))
        failed = [it for it in results if it.found]
        print(f"the sweep: {len(failed)} of {len(results)} requests differ")
        return not failed

    def notices_faults(self) -> bool:
        for fault in FAULTS:
            fault.inject(self.sides[-1])
        seeds = [seed for fault in FAULTS for seed in seeds_of(f"{fault.family}:{CASES_FOR_A_FAULT}")]
        caught = {result.family for result in self.run(seeds) if result.breaches or result.found}
        for fault in FAULTS:
            print(f"{'caught' if fault.family in caught else 'MISSED'}: {fault.name}")
        return len(caught) == len(FAULTS)

    def notices_lost_claims(self) -> bool:
        """An invariant must catch this fault in every case that can show it."""
        injected_faults.delete_retained_claims(self.sides[-1])
        cases = [self.new_case(*seed) for seed in seeds_of(f"statefulset:{CASES_FOR_LOST_CLAIMS}")]
        results = self.results([functools.partial(settling.run, case, workloads.statefulset) for case in cases])

        showing = [result for case, result in zip(cases, results) if injected_faults.can_show_lost_claims(case.record)]
        missed = [report.label(it) for it in showing if not any("retained claim" in breach for breach in it.breaches)]
        is_caught = bool(showing) and not missed
        share = f"in {len(showing) - len(missed)} of the {len(showing)} cases that can show it"
        print(f"{'caught' if is_caught else 'MISSED'}: a StatefulSet deletes retained claims, {share}", *missed)
        return is_caught


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("cases", nargs="*", default=DEFAULT)
    parser.add_argument("--jobs", type=int, default=30, help="cases at a time; lower it on a busy machine")
    out = Path(os.environ["RECKON_LOGS"], "differences.jsonl") if "RECKON_LOGS" in os.environ else Path(os.devnull)
    parser.add_argument("--out", type=Path, default=out, help="gets each failing case with its operations, as a line of JSON")
    rival.add_option(parser)
    options = parser.parse_intermixed_args()
    rival.select(options.rival)
    seeds = [seed for word in options.cases if word not in ("sweep", "faults") for seed in seeds_of(word)]
    unknown = {family for family, _ in seeds} - GENERATORS.keys() - set(mutated_requests.FAMILIES)
    if unknown:
        parser.error(f"unknown families {sorted(unknown)}")
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        theirs = stack.enter_context(control_planes.kubernetes(folder / "kubernetes"))
        ours = stack.enter_context(control_planes.reckon(options.program, folder / "reckon", theirs.peer_minor))
        print(f"the peer is Kubernetes 1.{theirs.peer_minor}")
        judge = Judge([theirs, ours], options.jobs, options.out)
        for side in judge.sides:
            settling.prepare(side)
        with control_planes.changing_leaders(options.program, ours) as leaders:
            verdicts = [judge.compare([seed for seed in seeds if seed[0] in GENERATORS])]
        print(f"Reckon's leader changed {len(leaders)} times")
        requests = [seed for seed in seeds if seed[0] not in GENERATORS]
        if requests:
            print(f"{len(judge.api.samples)} kinds have samples")
            verdicts.append(judge.compare(requests))
        if "sweep" in options.cases:
            verdicts.append(judge.sweep())
        if "faults" in options.cases:
            verdicts += [judge.notices_lost_claims(), judge.notices_faults()]
    print("PASS" if all(verdicts) else "FAIL")
    return int(not all(verdicts))


if __name__ == "__main__":
    sys.exit(main())
