#!/usr/bin/env python3
"""Does things to a cluster, and judges each by what an application sees. Run it under `.ci/isolated --root`.

A round is one operation, or two that overlap, with a shape of the database and some circumstances. A seed draws a pair, and all else that is not
named. Without a seed, a round has only what is named, and the first shape of each kind.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import os
import random
import shutil
import signal
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from lab.failure import Failure
from lab.machines import require_isolation
from lab.processes import shell
from lab.waiting import until
from outages import application, circumstances, database_operator, operations
from outages.cluster import Cluster
from outages.machines import Node
from outages.operations import OPERATIONS, Target
from outages.record import Allowance, Record, describe, failures, undeclared
from outages.rounds import NAMES, ImpossibleRound, Round, draw
from outages.shapes import Shape, node_of, reshape, shared_pod

# An operation's effects have begun to show by then.
AFTERMATH_S = 6
# A preparation replaces the databases' pods in the ordinary way, which may interrupt them for this long.
PREPARATION_S = 40


@dataclass
class Outcome:
    round: Round
    is_passed: bool = False
    # The operations gave the database `shared` another pod.
    has_new_pod: bool = False


class Judge:
    def __init__(self, record: Record) -> None:
        self.record = record
        self.cluster = record.cluster
        self.shape = Shape()
        self.allowances: list[Allowance] = []
        # The scheduler chooses the node of `local`, so seeds count from there.
        first = node_of(self.cluster, application.items(self.cluster, "pods -l app=local")[0])
        self.nodes = sorted(self.cluster.nodes, key=lambda node: node is not first)

    def is_settled(self) -> bool:
        return self.record.is_calm() and application.is_rolled_out(self.cluster)

    def settle(self) -> None:
        until("the application to recover", self.is_settled)

    def database_node(self) -> Node:
        return node_of(self.cluster, shared_pod(self.cluster))

    def place_database(self, plan: Round) -> None:
        present = self.database_node()
        home = present if plan.home is None else self.nodes[plan.home]
        if plan.shape == self.shape and home is present:
            return

        begin = time.time()
        reshape(self.cluster, self.shape, plan.shape, home)
        self.shape = plan.shape
        self.settle()
        self.allowances.append(Allowance("database.shared", begin, time.time() - 1))

    def choose_targets(self, plan: Round) -> list[Target]:
        choices = random.Random(plan.word)
        nodes = choices.sample(self.nodes, 2) if all("node" in it.needs for it in plan.operations) else choices.choices(self.nodes, k=2)
        for index, operation in enumerate(plan.operations):
            if operation.name == "failover" and nodes[index] is not self.database_node():
                nodes = [next(other for other in self.nodes if other is not node) for node in nodes]

        moment = self.cluster.revision()
        return [Target(self.cluster, node, choices.choice(self.cluster.servers), moment, plan.shape, plan.delay_s) for node in nodes[: len(plan.operations)]]

    def prepare(self, plan: Round, targets: list[Target]) -> None:
        for operation, target in zip(plan.operations, targets, strict=True):
            if operation.prepare:
                begin = time.time()
                operation.prepare(target)
                self.settle()
                self.allowances.append(Allowance("database", begin, min(time.time() - 1, begin + PREPARATION_S + plan.shape.extra_shutdown_s)))

    def operate(self, plan: Round, targets: list[Target], begin: float) -> list[str]:
        """Returns the operations' own failures, once the application has recovered or its time is up."""

        def run(step: operations.Step, target: Target) -> None:
            try:
                step(target)
            finally:
                target.end = target.end or time.time()

        with concurrent.futures.ThreadPoolExecutor() as threads:
            running: list[concurrent.futures.Future[None]] = []
            for operation, target in zip(plan.operations, targets, strict=True):
                concurrent.futures.wait(running, plan.overlap_s)
                running.append(threads.submit(run, operation.run, target))

        # The repair of one operation may have to wait for the end of the other, or of a circumstance.
        end = max([target.end or begin for target in targets] + [begin + it.lasts_s for it in plan.circumstances])
        self.allowances += plan.allowances(begin, end)
        time.sleep(max(0, end - time.time()) + AFTERMATH_S)

        # The end of a circumstance may end a wait, so it comes only when that wait is on record.
        deadline = max([end, *(it.end for it in self.allowances)]) + AFTERMATH_S
        try:
            until("the application to recover", self.is_settled, deadline - time.time())
        except Failure:
            self.print_waiting_databases()
        return [str(it.exception()) for it in running if it.exception()]

    def print_waiting_databases(self) -> None:
        for pod in application.items(self.cluster, "pods -l 'app in (local,shared)'"):
            if not application.is_ready(pod):
                states = [it["state"] for it in pod["status"].get("containerStatuses", [])]
                print(f"  {pod['metadata']['name']} is not ready in time: {states or pod['status'].get('conditions')}")

    def play(self, outcome: Outcome) -> None:
        plan = outcome.round
        print(f"{time.strftime('%T')} round {plan.word}: {' '.join(plan.names())}")
        self.allowances = []
        start = begin = time.time()
        problems = []
        try:
            with contextlib.ExitStack() as arranged:
                self.place_database(plan)
                for circumstance in plan.circumstances:
                    if circumstance.is_earlier:
                        arranged.enter_context(circumstance.arrange(self.cluster, []))
                targets = self.choose_targets(plan)
                self.prepare(plan, targets)

                pod = shared_pod(self.cluster)
                nodes = [node_of(self.cluster, pod), *(target.node for it, target in zip(plan.operations, targets, strict=True) if "node" in it.needs)]
                chosen = ", ".join(target.node.name for target in targets)
                print(f"  from {time.strftime('%T')}: database on {nodes[0].name}; targets {chosen}; {plan.overlap_s} s apart; any undo after {plan.delay_s} s")
                begin = time.time()
                for circumstance in plan.circumstances:
                    if not circumstance.is_earlier:
                        arranged.enter_context(circumstance.arrange(self.cluster, nodes))
                problems += self.operate(plan, targets, begin)

            self.settle()
            problems += self.record.damage()
            outcome.has_new_pod = shared_pod(self.cluster)["metadata"]["uid"] != pod["metadata"]["uid"]
        except BaseException:
            problems += ["the round was cut short", *self.record.two_writers()]
            raise
        finally:
            outcome.is_passed = self.give_verdict(problems, start, begin)

    def give_verdict(self, problems: list[str], start: float, begin: float) -> bool:
        """Judges the requests from `start` on. Times are counted from `begin`, the start of the operations."""
        requests = self.record.since(start)
        problems = problems + describe(undeclared(requests, self.allowances), begin)
        failed = failures(self.record.since(begin))
        counts = dict(collections.Counter(it.part for it in failed))
        summary = f"{len(requests)} requests; failures: {counts}"
        if times := [it.begin for it in failed if it.part == "database"]:
            declared = max([begin, *(it.end for it in self.allowances if it.part.startswith("database"))])
            summary += f"; databases back after {max(times) - begin:.0f} s of {declared - begin:.0f} s"

        print(f"  {'FAILED' if problems else 'passed'}: {summary}")
        print("".join(f"    {problem}\n" for problem in problems), end="")
        self.record.requests.clear()
        return not problems


def judge(program: Path, folder: Path, rounds: list[Round], outcomes: list[Outcome]) -> None:
    """Adds to `outcomes`, which so has the rounds that were played before a failure of the cluster."""
    with contextlib.ExitStack() as cleanup:
        application.build_images(folder)
        cluster = Cluster(program, folder, cleanup)
        cluster.start()
        try:
            application.deploy(cluster)
            cleanup.enter_context(database_operator.running(cluster))
            record = Record(cluster)
            until("a success of every client and intruder", lambda: {it.client for it in record.since(0) if it.is_ok} == application.client_names(cluster))
            application.forbid_intruders(cluster)
            referee = Judge(record)
            referee.settle()
            for plan in rounds:
                outcomes.append(Outcome(plan))
                referee.play(outcomes[-1])
        finally:
            with contextlib.suppress(Failure):
                shell(f"cd {folder}; kubectl --kubeconfig=admin.kubeconfig --cache-dir=cache --request-timeout=5s get nodes,pods,events -o wide >objects.log")


def coverage(outcomes: list[Outcome]) -> str:
    lines = [f"{'Met':30} rounds  passed  with a new pod of the database"]
    for name in NAMES:
        met = [it for it in outcomes if name in it.round.names()]
        lines.append(f"{name:30} {len(met):6}  {sum(it.is_passed for it in met):6}  {sum(it.has_new_pod for it in met):6}")
    return "\n".join(lines)


def main() -> str | None:
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"Names: {', '.join(NAMES)}")
    parser.add_argument("reckon", type=Path)
    parser.add_argument("rounds", nargs="*", help="a seed, names, or both, joined by + [default: each operation alone, and 40 pairs from new seeds]")
    parser.add_argument("--part", nargs=2, type=int, default=[1, 1], metavar=("K", "N"), help="play every Nth round, from the Kth on")
    parser.add_argument("--table", action="store_true", help="print the declared costs for the manual")
    arguments = parser.parse_args()
    if arguments.table:
        print(operations.table(), circumstances.table(), sep="\n", end="")
        return None

    try:
        rounds = [draw(word) for word in arguments.rounds or [*OPERATIONS, *map(str, random.sample(range(10**6), 40))]]
    except ImpossibleRound as error:
        parser.error(str(error))
    part, parts = arguments.part
    if not 1 <= part <= min(parts, len(rounds)):
        parser.error(f"--part K N needs a K from 1 to N, and at least K rounds; there are {len(rounds)}")
    rounds = rounds[part - 1 :: parts]
    require_isolation()

    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    # A client that other work keeps from running would count as stalled.
    with contextlib.suppress(PermissionError):
        os.nice(-10)
    folder = Path(tempfile.mkdtemp(prefix="outages"))
    print(f"The logs are in {folder}, and stay after a failure.")
    outcomes: list[Outcome] = []
    complaints = []
    try:
        judge(arguments.reckon, folder, rounds, outcomes)
    except Failure as error:
        complaints.append(str(error))

    print(coverage(outcomes))
    if remaining := [it.round for it in outcomes if not it.is_passed] + rounds[len(outcomes) :]:
        complaints.append(f"To repeat the rounds that failed or were not played, name these: {' '.join(it.word for it in remaining)}")
    if complaints:
        return "\n".join(complaints)
    shutil.rmtree(folder)
    print(f"All {len(rounds)} rounds passed.")
    return None


if __name__ == "__main__":
    sys.exit(main())
