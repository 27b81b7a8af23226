#!/usr/bin/env python3
"""Upgrades a released cluster one machine at a time under the outage judge's application, and rolls it back.

No request may fail, no forbidden connection may succeed, and no container may restart. Then an agent changes its release
while all servers are down, which shows that each opens the other's saved view. Run it under `.ci/isolated --root`.
"""

import argparse
import contextlib
import json
import os
import shutil
import signal
import sys
import tempfile
import time
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from lab.failure import Failure
from lab.machines import require_isolation
from lab.processes import shell
from lab.waiting import until
from outages import application
from outages.cluster import Cluster
from outages.machines import Node, Server
from outages.operations import OPERATIONS, crash_worker, without_servers
from outages.record import Allowance, Record, describe, undeclared

# Stands in for the program, because the machines share a file system. Each runs its own file, and commands run the new release.
DISPATCHER = """#!/bin/sh
file=new
for word; do
    case $word in --name=*) file=${word#--name=}/reckon ;; esac
done
exec "$(dirname "$0")/programs/$file" "$@"
"""
# A step's effects have begun to show by then.
AFTERMATH_S = 6


@dataclass
class Release:
    program: Path
    version: str


def copy_release(program: Path, copy: Path) -> Release:
    shutil.copy(program, copy)
    return Release(copy, shell(f"{copy} --version").split()[1])


class Upgrade:
    """A cluster with the application, and the release that each of its machines has."""

    def __init__(self, cluster: Cluster, old: Release, new: Release) -> None:
        self.cluster = cluster
        self.old = old
        self.new = new
        self.versions: dict[str, str] = {}
        self.allowances: list[Allowance] = []
        self.judged_since = 0.0

        machines: list[Server | Node] = [*cluster.servers, *cluster.nodes]
        for machine in machines:
            self.install(machine.name, old)
        cluster.start()
        application.deploy(cluster)

        self.record = Record(cluster)
        self.wait_until_all_connect()
        application.forbid_intruders(cluster)
        self.settle()

    def install(self, machine: str, release: Release) -> None:
        file = self.cluster.folder / "programs" / machine / "reckon"
        file.parent.mkdir(exist_ok=True)
        file.unlink(missing_ok=True)
        file.hardlink_to(release.program)
        self.versions[machine] = release.version

    def wait_until_all_connect(self) -> None:
        """Without a policy the intruders connect too, which shows that only the policy stops them."""
        begin = time.time()
        everyone = application.client_names(self.cluster)
        until("a success of every client and intruder", lambda: {it.client for it in self.record.since(begin) if it.is_ok} == everyone)

    def settle(self) -> None:
        until("a calm application", lambda: self.record.is_calm() and application.is_rolled_out(self.cluster))

    def reported_versions(self) -> dict[str, str]:
        status = json.loads(self.cluster.reckon("upgrade status -o json"))
        return {it["name"]: it["version"] for it in status["servers"] + status["agents"]}

    def lasting_containers(self) -> set[str]:
        """Those of the pods that no step replaces or crashes."""
        pods = [pod for pod in application.pods(self.cluster) if pod["metadata"]["labels"]["app"] not in ("web", "worker")]
        return {f"{pod['metadata']['name']} {it['containerID']}" for pod in pods for it in pod["status"]["containerStatuses"]}

    @contextlib.contextmanager
    def step(self, title: str) -> Iterator[None]:
        """Judges all requests since the previous step, once the application is calm again."""
        print(f"{time.strftime('%T')} {title}", flush=True)
        containers = self.lasting_containers()
        begin = time.time()
        yield

        time.sleep(AFTERMATH_S)
        until(f"the versions {self.versions}", lambda: self.reported_versions() == self.versions)
        self.settle()

        # A request is recorded at its end, so each verdict covers the earlier steps again.
        self.judged_since = self.judged_since or begin
        problems = describe(undeclared(self.record.since(self.judged_since), self.allowances), begin)
        problems += self.record.damage()
        problems += [f"the container {it} has ended" for it in containers - self.lasting_containers()]
        if problems:
            raise Failure("\n  ".join([f"FAILED: {title}", *problems]))

    @contextlib.contextmanager
    def costs_of(self, operation: str) -> Iterator[None]:
        """Allows the failures that the outage judge declares for an operation."""
        begin = time.time()
        yield
        costs = OPERATIONS[operation].costs
        self.allowances += [Allowance(part, begin, time.time() + seconds) for part, seconds in costs.items()]

    def print_totals(self) -> None:
        requests = self.record.since(self.judged_since)
        forbidden = [it for it in requests if it.part == "forbidden"]
        allowed = [it for it in requests if it.part != "forbidden"]
        print(f"{sum(not it.is_ok for it in allowed)} of {len(allowed)} requests failed.")
        print(f"{sum(it.is_ok for it in forbidden)} of {len(forbidden)} series of up to 20 forbidden connections succeeded.")


def move_servers(upgrade: Upgrade, release: Release) -> None:
    for server in upgrade.cluster.servers:
        with upgrade.step(f"{server.name} moves to {release.version}"):
            upgrade.install(server.name, release)
            server.stop(signal.SIGTERM)
            server.start()
            server.wait_until_ready()


def move_agents(upgrade: Upgrade, release: Release) -> None:
    for node in upgrade.cluster.nodes:
        with upgrade.step(f"{node.name} moves to {release.version}"):
            upgrade.install(node.name, release)
            node.restart_agent()

        # The old rules would go on working if the new agent could not change them.
        with upgrade.step("the web tier is rolled out"):
            upgrade.cluster.kubectl(f"set env deployment/web RELEASE={uuid.uuid4()}")


def move_agent_without_servers(upgrade: Upgrade, node: Node, release: Release) -> None:
    """Only the view that the other release saved lets the agent restart a container, and write the rules again."""
    with upgrade.step(f"{node.name} gets a worker without a back-off"):
        upgrade.cluster.kubectl(f"delete pod -l app=worker --field-selector spec.nodeName={node.name}")

    title = f"{node.name} moves to {release.version} while all servers are down"
    with upgrade.step(title), upgrade.costs_of("agent_restart_without_servers"), without_servers(upgrade.cluster):
        upgrade.install(node.name, release)
        node.restart_agent()
        time.sleep(AFTERMATH_S)
        crash_worker(node)

        with upgrade.costs_of("firewall_flush"):
            node.shell("nft flush ruleset")
        # Requests must succeed again before a server is back.
        time.sleep(max(OPERATIONS["firewall_flush"].costs.values()) + AFTERMATH_S)


def play(upgrade: Upgrade) -> None:
    move_servers(upgrade, upgrade.new)
    move_agents(upgrade, upgrade.new)
    move_agents(upgrade, upgrade.old)
    move_servers(upgrade, upgrade.old)
    upgrade.print_totals()

    for release in (upgrade.new, upgrade.old):
        move_agent_without_servers(upgrade, upgrade.cluster.nodes[0], release)

    # Neither release has left a rule behind that the other cannot remove.
    upgrade.cluster.kubectl("delete networkpolicies --all")
    upgrade.wait_until_all_connect()


def run(folder: Path, program: Path, released: Path) -> None:
    (folder / "programs").mkdir()
    old = copy_release(released, folder / "programs/old")
    new = copy_release(program, folder / "programs/new")
    if old.version == new.version:
        raise Failure(f"both programs have the version {old.version}")

    dispatcher = folder / "programs/dispatcher"
    dispatcher.write_text(DISPATCHER)
    dispatcher.chmod(0o755)
    application.build_images(folder)
    with contextlib.ExitStack() as cleanup:
        play(Upgrade(Cluster(dispatcher, folder, cleanup), old, new))


def main() -> str | None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("reckon", type=Path)
    parser.add_argument("released", type=Path, help="the program of the last release")
    arguments = parser.parse_args()
    require_isolation()

    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    # A client that other work keeps from running would count as stalled.
    with contextlib.suppress(PermissionError):
        os.nice(-10)

    folder = Path(tempfile.mkdtemp(prefix="upgrade"))
    print(f"The logs are in {folder}, and stay after a failure.")
    try:
        run(folder, arguments.reckon, arguments.released)
    except Failure as error:
        return str(error)
    shutil.rmtree(folder)
    print("All steps passed.")
    return None


if __name__ == "__main__":
    sys.exit(main())
