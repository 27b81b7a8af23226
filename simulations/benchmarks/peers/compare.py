#!/usr/bin/env python3
"""Runs the same loads against Kubernetes and Reckon, one after the other, and prints the ratios: compare.py RECKON [--only idle|idle-writes|api|clients|schedule|leader-loss|devices|partitions|flood] [--rival DIR] [--runs N] [--json OUT] [--chart SVG].

Needs the peers (see README.md) and kubebench on PATH, and an otherwise idle machine. Kubernetes has three etcd members and one API server;
Reckon has three servers. A ratio above 1 means that Reckon is better.
"""
import argparse, contextlib, json, os, pathlib, statistics, subprocess, sys, tempfile, time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[3] / "api/tests"))
from lab import clusters, rival
import leader_loss

HERE = pathlib.Path(__file__).resolve().parent
SETTLE_S = 15
IDLE_S = 45
# Long enough for one of kube-apiserver's compactions.
IDLE_WRITES_S = 300
DAY_S = 86_400
# (row, kubebench arguments, field, whether more is better)
LOADS = {
    "idle": [],
    "idle-writes": [],
    "api": [
        ("creates/s, 1 client", "create -n 1000 -c 1 -prefix one-", "ops_per_sec", True),
        ("creates/s, 16 clients", "create -n 4000 -c 16", "ops_per_sec", True),
        ("creates/s, 64 clients", "create -n 6000 -c 64 -prefix many-", "ops_per_sec", True),
        ("gets/s, 16 clients", "get -n 10000 -objs 1000 -c 16", "ops_per_sec", True),
        ("updates/s, 16 clients", "update -n 4000 -objs 1000 -c 16", "ops_per_sec", True),
        ("watch p99 ms, 100 watchers", "watch -ns watched -watchers 100 -rate 100 -seconds 5", "deliver_p99_ms", False),
    ],
    # What informers, kubectl, Helm and operators send.
    "clients": [
        ("pods bound/s, 100 nodes", "schedule -nodes 100 -pods 3000 -c 32", "bound_per_sec", True),
        ("pod list, protobuf, ms", "list -kind pod -repeat 10 -c 1 -proto", "p50_ms", False),
        ("pod list, protobuf, gzip, ms", "list -kind pod -repeat 10 -c 1 -proto -gzip", "p50_ms", False),
        ("pod table, pages of 500, ms", "list -kind pod -repeat 10 -c 1 -table -limit 500", "p50_ms", False),
        ("pod list by label, ms", "list -kind pod -repeat 50 -c 1 -labels app=other", "p50_ms", False),
        ("pod list by label, 30 matches, ms", "list -kind pod -repeat 50 -c 1 -labels app=kubebench,part=p42", "p50_ms", False),
        ("pod list by node, ms", "list -kind pod -repeat 50 -c 1 -rv0 -fields spec.nodeName=other", "p50_ms", False),
        ("pod list of a busy node, ms", "list -kind pod -repeat 50 -c 1 -rv0 -fields spec.nodeName=kb-node-1", "p50_ms", False),
        ("pod creates/s", "create -ns patched -kind pod -n 1000 -c 16", "ops_per_sec", True),
        ("pod patches/s", "patch -ns patched -kind pod -n 2000 -objs 1000 -c 16", "ops_per_sec", True),
        ("Secret creates/s", "create -kind secret -size 16384 -n 1000 -c 16", "ops_per_sec", True),
        ("Secret list, protobuf, ms", "list -kind secret -repeat 10 -c 1 -proto", "p50_ms", False),
        ("custom resource creates/s", "create -kind widget -n 1000 -c 16", "ops_per_sec", True),
        ("custom resource applies/s", "apply -kind widget -n 1000 -c 16", "ops_per_sec", True),
        ("custom resource list, ms", "list -kind widget -repeat 10 -c 1", "p50_ms", False),
    ],
    "schedule": [
        ("pods bound/s, 1,000 nodes", "schedule -nodes 1000 -pods 5000 -c 64", "bound_per_sec", True),
        ("list of 5,000 pods, p50 ms", "list -kind pod -repeat 10 -c 1", "p50_ms", False),
        ("1,000 replicas bound, s", "rollout -ns rolled -replicas 1000", "seconds_all_bound", False),
        ("rollout to 1,000 node watches, s", "nodewatch -nodes 1000 -replicas 1000", "seconds", False),
        ("pod list by node, 7,000 pods, ms", "list -kind pod -repeat 50 -c 1 -rv0 -fields spec.nodeName=other", "p50_ms", False),
    ],
    "leader-loss": [
        (None, "schedule -nodes 100 -pods 100 -c 16", "bound_per_sec", True),
    ],
    # Reckon postpones packing for the first two minutes. A load without a row is not reported.
    "flood": [
        (None, "create -n 1000 -c 16", "ops_per_sec", True),
        ("updates/s, first 2 minutes", "update -for 2m -objs 1000 -c 16", "ops_per_sec", True),
        ("updates/s, next 3 minutes", "update -for 3m -objs 1000 -c 16", "ops_per_sec", True),
    ],
    "devices": [
        ("pods with a claim bound/s, 500 nodes of 8 devices", "schedule -nodes 500 -devices 8 -pods 2000 -c 64", "bound_per_sec", True),
    ],
    # The pods take every half of every GPU.
    "partitions": [
        ("pods with a partition bound/s, 125 nodes of 8 GPUs", "schedule -nodes 125 -devices 8 -partitions -pods 2000 -c 64 -timeout 20m", "bound_per_sec", True),
    ],
}
# The parts that `--only` adds to the one it names. Each part gets new clusters.
ALSO = {"devices": ["partitions"]}


@contextlib.contextmanager
def kubernetes(folder):
    env = os.environ | {"RUN": str(folder), "ETCD_MEMBERS": "3", "NODE_GRACE": "1h"}
    subprocess.run([HERE / "cluster.sh", "up"], env=env, check=True)
    try:
        yield [line.split()[0] for line in (folder / "pids").read_text().splitlines()]
    finally:
        subprocess.run([HERE / "cluster.sh", "down"], env=env, check=True)


@contextlib.contextmanager
def reckon(folder, program):
    with clusters.up(str(program), folder, "--agents", "0", "--api-port", "26543", "--node-grace", "1h", "--no-restart"):
        yield [file.read_text().strip() for file in folder.glob("server-*.pid")]


def resident_mb(pids):
    return sum(int(pathlib.Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in pids) * os.sysconf("SC_PAGE_SIZE") / 2**20


def cpu_ms(pids: list[str]) -> float:
    ticks = sum(int(field) for pid in pids for field in pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13])
    return 1000 * ticks / os.sysconf("SC_CLK_TCK")


def context_switches(pids: list[str]) -> dict[str, int]:
    """By thread."""
    counts = {}
    for status in (status for pid in pids for status in pathlib.Path(f"/proc/{pid}/task").glob("*/status")):
        with contextlib.suppress(OSError):
            counts[status.parent.name] = sum(int(line.split()[1]) for line in status.read_text().splitlines() if "ctxt_switches" in line)
    return counts


def idle(pids: list[str]) -> dict[str, float]:
    time.sleep(SETTLE_S)
    cpu = cpu_ms(pids)
    before = context_switches(pids)
    time.sleep(IDLE_S)
    switches = sum(count - before.get(thread, 0) for thread, count in context_switches(pids).items())
    return {"idle, % of a core": (cpu_ms(pids) - cpu) / IDLE_S / 10, "idle, context switches/s": switches / IDLE_S}


def written_bytes(pids: list[str]) -> int:
    """What the processes have sent to the block layer."""
    return sum(int(pathlib.Path(f"/proc/{pid}/io").read_text().split("\nwrite_bytes:")[1].split()[0]) for pid in pids)


def idle_writes(pids: list[str]) -> dict[str, float]:
    """The mean of the members of etcd, or of Reckon's servers."""
    members = [pid for pid in pids if not pathlib.Path(f"/proc/{pid}/comm").read_text().startswith("kube-")]
    time.sleep(SETTLE_S)
    before = written_bytes(members)
    time.sleep(IDLE_WRITES_S)
    per_second = (written_bytes(members) - before) / len(members) / IDLE_WRITES_S
    return {"idle, MB that a member writes in a day": per_second * DAY_S / 10**6}


def measure(start, part):
    with tempfile.TemporaryDirectory() as scratch, start(pathlib.Path(scratch)) as pids:
        time.sleep(3)
        figures = {"memory MB, empty": resident_mb(pids)}
        if part == "idle":
            return figures | idle(pids)
        if part == "idle-writes":
            return figures | idle_writes(pids)
        for row, arguments, field, _ in LOADS[part]:
            before = cpu_ms(pids)
            done = subprocess.run(["kubebench", *arguments.split(), "-kubeconfig", f"{scratch}/admin.kubeconfig"], capture_output=True, text=True)
            result = json.loads(done.stdout.splitlines()[-1]) if done.stdout.strip() else {"errors": done.stderr}
            if any(result.get(key) for key in ("errors", "node_errors", "timeout")) or field not in result:
                sys.exit(f"{row}: {result}")
            if "unfit" in result:
                print("a pod that cannot fit:", result["unfit"], file=sys.stderr)
            if row:
                figures[row] = result[field]
                # For binds, this includes the creation of the nodes and the pods.
                if operations := result.get("ok") or result.get("create_ok"):
                    figures[row, "cpu"] = (cpu_ms(pids) - before) / operations
        if part == "leader-loss":
            return figures | leader_loss.measure(pathlib.Path(scratch), [int(pid) for pid in pids])
        figures[f"memory MB, after {part}"] = resident_mb(pids)
        return figures


def summary(values: list[float]) -> str:
    """The median and the range."""
    median = statistics.median(values)
    digits = 0 if median >= 100 else 1 if median >= 1 else 2
    return f"{median:,.{digits}f} ({min(values):,.{digits}f} to {max(values):,.{digits}f})"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--only", choices=LOADS)
    parser.add_argument("--json", type=pathlib.Path)
    parser.add_argument("--chart", type=pathlib.Path)
    parser.add_argument("--runs", type=int, default=3)
    rival.add_option(parser)
    parser.add_argument("--train", action="store_true", help="only send the loads to Reckon, to collect a profile for the compiler")
    args = parser.parse_args()
    if args.train:
        for part in ("idle", "api", "clients", "schedule"):
            measure(lambda folder: reckon(folder, args.program), part)
        return
    rival.select(args.rival)
    for program in (*rival.PROGRAMS, args.program):
        print(f"- {pathlib.Path(program).name}:", subprocess.check_output([program, "--version"], text=True).splitlines()[0])
    more_is_better = {row for loads in LOADS.values() for row, _, _, more in loads if more}
    ratios = {}
    print("\n| | Kubernetes | Reckon | Times better | Servers' CPU ms each: Kubernetes | Reckon |\n|---|---|---|---|---|---|")
    for part in [args.only, *ALSO.get(args.only, [])] if args.only else LOADS:
        runs = [(measure(kubernetes, part), measure(lambda folder: reckon(folder, args.program), part)) for _ in range(args.runs)]
        for row in [row for row in runs[0][0] if isinstance(row, str) and row not in ratios]:
            theirs, ours = ([run[system][row] for run in runs] for system in (0, 1))
            ratios[row] = [our / their if row in more_is_better else their / our for their, our in zip(theirs, ours)]
            cpu = [summary([run[system][row, "cpu"] for run in runs]) if (row, "cpu") in runs[0][system] else "" for system in (0, 1)]
            print(f"| {row} | {summary(theirs)} | {summary(ours)} | {summary(ratios[row])} | {cpu[0]} | {cpu[1]} |", flush=True)
    if args.json:
        args.json.write_text(json.dumps({row: statistics.median(values) for row, values in ratios.items()}, indent=1))
    if args.chart:
        args.chart.write_bytes(subprocess.check_output([HERE.parent / "chart.py"], input=json.dumps(ratios).encode()))


if __name__ == "__main__":
    main()
