#!/usr/bin/env python3
"""Reports the delay and the memory of a mirror, while the pods of a real Kubernetes change at a steady rate."""

import argparse
import concurrent.futures
import json
import os
import pathlib
import signal
import sys
import threading
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
from lab.api import Api, Json
from lab.waiting import until
from peer import start

PODS = "/api/v1/namespaces/default/pods"
WRITERS, PERIODS = 8, 5


def pod(number: int) -> Json:
    container = {
        "name": "main",
        "image": "registry.example.test/shop/web:1.2.3",
        "env": [{"name": f"SETTING_{index}", "value": f"value-{index}"} for index in range(10)],
        "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}},
        "readinessProbe": {"httpGet": {"path": "/ready", "port": 8080}},
    }
    return {"metadata": {"name": f"p{number}", "labels": {"app": f"app-{number // 100}"}}, "spec": {"nodeName": f"n{number % 100}", "containers": [container]}}


def watch(mirror: Api, delays: list[float]) -> None:
    version = mirror.get(f"{PODS}?limit=1")["metadata"]["resourceVersion"]
    for line in mirror.connection.open("GET", f"{PODS}?watch=true&timeoutSeconds=86400&resourceVersion={version}"):
        delays.append(time.time() - float(json.loads(line)["object"]["status"]["message"]))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    for name, default in [("--pods", 10_000), ("--rate", 100), ("--seconds", 1800)]:
        parser.add_argument(name, type=int, default=default)
    args = parser.parse_args()
    with start(args.program, [{"level": "Metadata", "verbs": ["patch"]}]) as peer, concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
        # They would take the cores, and delete pods whose nodes do not exist.
        for name in ["kube-controller-manager", "kube-scheduler"]:
            os.kill(peer.pids[name], signal.SIGKILL)

        def create(writer: int) -> None:
            api = Api(peer.source.kubeconfig)
            for number in range(writer, args.pods, WRITERS):
                api.send("POST", PODS, pod(number))

        def change(writer: int) -> None:
            api = Api(peer.source.kubeconfig)
            for number in range(writer, total, WRITERS):
                time.sleep(max(0, began + number / args.rate - time.time()))
                api.send("PATCH", f"{PODS}/p{number % args.pods}/status", {"status": {"message": str(time.time())}})

        list(pool.map(create, range(WRITERS)))
        began, total, size = time.time(), args.rate * args.seconds, len(json.dumps(peer.source.get(f"{PODS}/p0"), separators=(",", ":")))
        peer.start_mirror("admin.kubeconfig", "--audit-log=audit.log")
        print(f"{args.pods} pods of {size} bytes recorded in {time.time() - began:.1f} s", flush=True)
        delays: list[float] = []
        threading.Thread(target=watch, args=(Api(peer.mirror.kubeconfig), delays), daemon=True).start()
        time.sleep(2)
        began, period = time.time(), args.seconds / PERIODS
        writers = pool.map(change, range(WRITERS))
        for _ in range(PERIODS):
            first = len(delays)
            time.sleep(period)
            new = sorted(delays[first:])
            memory = int(pathlib.Path(f"/proc/{peer.process.pid}/status").read_text().split("VmRSS:")[1].split()[0]) * 1024 // 10**6
            print(f"{len(new) / period:.0f} changes/s: p50 {new[len(new) // 2]:.2f} s, p99 {new[len(new) * 99 // 100]:.2f} s behind; {memory} MB", flush=True)
        list(writers)
        until("every change has arrived", lambda: len(delays) == total)
        # The first gap is the time of the first list.
        gaps = peer.gaps()[1:]
        print(f"{total} changes, {len(gaps)} gaps")
        if gaps:
            raise SystemExit("\n".join(json.dumps(gap) for gap in gaps))


if __name__ == "__main__":
    main()
