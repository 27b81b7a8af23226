#!/usr/bin/env python3
"""Breaks a healthy application with one change, and checks that `reckon why` names that change first.

Run it under `.ci/isolated --root`. It needs kubectl, containerd, busybox, curl, openssl and PyYAML.
"""

import argparse
import base64
import hashlib
import json
import os
import re
import ssl
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from string import Template
from typing import Any

import yaml  # type: ignore[import-untyped]

sys.path.append(str(Path(__file__).resolve().parents[2]))
from lab import processes
from lab.failure import Failure
from lab.machines import require_isolation
from lab.waiting import holds_within, until

LIMIT_S = 480
# Many cases poll at once, each with kubectl.
PAUSE_S = 12
HERE = Path(__file__).resolve().parent
IMAGE = "reckon.local/box:1"
# The changes whose harm the objects show.
FORESEEABLE = [
    "autoscaler-without-requests", "budget-blocks-drain", "configmap-deleted", "pod-security-label", "quota-too-small",
    "secret-never-existed", "service-deleted", "storage-class-deleted", "target-port", "webhook-without-backend",
]
# The folder, the question, and the fewest right answers.
SCORES = [("cases", "why", 22), ("cases", "front", 18), ("cases", "namespace", 20), ("second-change", "why", 5)]
ONE_PLAN = threading.Lock()
FUNCTIONS = """
kubectl() { command kubectl --cache-dir=cache -n "$NS" "$@"; }
ready() { kubectl rollout status "$1" --watch=false | grep -E 'successfully|complete'; }
answers() { curl -fsS -m 8 --noproxy '*' "http://$(kubectl get service "$1" -o jsonpath='{.spec.clusterIP}')/ok"; }
"""
APP_WORKS = "answers front && ready deployment/api && ready deployment/front"
NOISE_BEFORE = """
kubectl patch configmap/front-config -p '{"data": {"footer": "spring sale"}}'
kubectl annotate deployment/api service/api example.com/owner=orders
"""
NOISE_AFTER = """
kubectl create configmap dashboard --from-literal=rows=3
kubectl label deployment/api deployment/front cost-centre=7
kubectl patch deployment/api -p '{"spec": {"revisionHistoryLimit": 5}}'
"""
PREPARE = r"""
set -e
mkdir -p root/bin root/etc data/images && mkdir -m 1777 root/tmp
for applet in $(busybox --list); do ln -s busybox "root/bin/$applet"; done
cp --remove-destination "$(type -P busybox)" "$(type -P curl)" root/bin
for library in $(ldd root/bin/curl | grep -o '/[^ ]*'); do install -D "$library" "root$library"; done
cat >root/bin/kube <<'END'
#!/bin/sh
account=/var/run/secrets/kubernetes.io/serviceaccount path=$1; shift
exec curl -sS --fail-with-body --cacert $account/ca.crt -H "Authorization: Bearer $(cat $account/token)" "https://$KUBERNETES_SERVICE_HOST$path" "$@"
END
chmod +x root/bin/kube && tar -cf layer.tar -C root .
printf '{"architecture": "%s", "os": "linux", "config": {"Env": ["PATH=/bin"]}, "rootfs": {"type": "layers", "diff_ids": ["sha256:%s"]}}' \
    "$(dpkg --print-architecture)" "$(sha256sum layer.tar | cut -c 1-64)" >config.json
printf '[{"Config": "config.json", "RepoTags": ["%s"], "Layers": ["layer.tar"]}]' "$IMAGE" >manifest.json
tar -cf data/images/box.tar config.json layer.tar manifest.json
openssl req -x509 -newkey rsa:2048 -nodes -keyout webhook.key -out webhook.crt -subj /CN=webhook \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE
"""


@dataclass
class Case:
    source: str  # the public catalogue that describes this fault
    change: dict[str, Any]  # the one object that is changed; null deletes it
    sign: str  # a pattern in kubectl's output that shows that the fault has arrived
    ask: str  # the object that an alert would name; this answer is scored
    near: str = ""  # the best object to ask about, if that is another
    setup: dict[str, Any] = field(default_factory=dict)  # merged into app.yaml
    then: str = "true"  # another user's harmless action that brings the fault to light
    works: str = APP_WORKS  # a command that succeeds while there is no fault
    accomplice: str = ""  # a user whose writes also count as the cause
    lasts: int = 0  # the seconds for which a repair must hold


@dataclass
class Shell:
    log: Path
    variables: dict[str, str]

    def run(self, command: str, user: str = "admin", stdin: str = "", quiet: bool = False) -> tuple[int, str]:
        environment = os.environ | self.variables | {"KUBECONFIG": f"data/{user}.kubeconfig"}
        arguments = ["timeout", "300", "bash", "-c", FUNCTIONS + command]
        done = subprocess.run(arguments, env=environment, input=stdin, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        if not quiet:
            with self.log.open("a") as log:
                log.write(f"{user}$ {command.strip()}\n{done.stdout}[exit {done.returncode}]\n\n")
        return done.returncode, done.stdout

    def must(self, command: str, user: str = "admin", stdin: str = "") -> str:
        code, output = self.run(command, user, stdin)
        if code:
            raise Failure(output.strip())
        return output

    def holds(self, command: str) -> bool:
        return self.run(command, quiet=True)[0] == 0

    def add_user(self, name: str) -> None:
        self.must(f"reckon kubeconfig --user {name} --group system:masters >data/{name}.kubeconfig")


class Webhook(BaseHTTPRequestHandler):
    """Gives every pod a small memory limit."""

    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        patch = json.dumps([{"op": "add", "path": "/spec/containers/0/resources/limits", "value": {"memory": "24Mi"}}]).encode()
        review["response"] = {"uid": review.pop("request")["uid"], "allowed": True, "patchType": "JSONPatch", "patch": base64.b64encode(patch).decode()}
        body = json.dumps(review).encode()
        self.send_response_only(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def merge(old: Any, new: Any) -> Any:
    if isinstance(old, dict) and isinstance(new, dict):
        return {key: merge(old.get(key), value) for key, value in (old | new).items() if value is not None}
    if isinstance(old, list) and isinstance(new, list) and all(isinstance(item, dict) and "name" in item for item in old + new):
        return list(merge({item["name"]: item for item in old}, {item["name"]: item for item in new}).values())
    return new


def manifest(key: str, short: dict[str, Any]) -> str:
    """Expands the short forms `pod` (the template's spec) and `run` (a shell script)."""
    kind, name = key.split("/")
    body = merge({"kind": kind, "metadata": {"name": name}}, short)
    if pod := body.pop("pod", None):
        pod = pod | {"terminationGracePeriodSeconds": 1}
        for group in {"containers", "initContainers"} & pod.keys():
            pod[group] = [merge({"image": IMAGE, "imagePullPolicy": "Never", "command": ["sh", "-c", c["run"]]} | c, {"run": None}) for c in pod[group]]
        spec = {"spec": {"template": {"metadata": {"labels": {"app": name}}, "spec": pod}}}
        body = merge(body, {"spec": {"jobTemplate": spec}} if kind == "CronJob" else spec)
    return json.dumps(body)


def score(answer: str, guilty: list[str]) -> str:
    named = re.findall(r"^\s*(Cause|Suspect): +revision (\d+)", answer, re.MULTILINE)
    named += [("Cause", revision) for revision in re.findall(r"^Deleted by .*\s+revision (\d+)", answer, re.MULTILINE)]
    healthy = re.search(r"^Symptom: none", answer, re.MULTILINE)
    if not named or (healthy and named[0][1] not in guilty):
        return "says-healthy" if healthy else "silent"
    if any(label == "Cause" and revision not in guilty for label, revision in named):
        return "wrong-cause"
    if named[0][1] in guilty:
        return f"right-{named[0][0].lower()}"
    return "not-first" if any(revision in guilty for _, revision in named) else "wrong-suspect"


def stage(case: Case, shell: Shell, undo: bool) -> dict[str, str]:
    namespace = shell.variables["NS"]
    author = f"editor-{namespace}"
    apply = "kubectl apply --server-side --force-conflicts -f -"
    app = yaml.safe_load((HERE / "app.yaml").read_text())
    objects = merge({f"Namespace/{namespace}": {"apiVersion": "v1"}} | app, case.setup)
    manifests = "\n".join(manifest(key, body) for key, body in sorted(objects.items(), key=lambda item: "pod" in item[1]))
    shell.add_user(author)
    if not (holds_within(120, lambda: shell.run(apply, "deployer", manifests)[0] == 0, PAUSE_S) and holds_within(LIMIT_S, lambda: shell.holds(f"{APP_WORKS} && {case.works}"), PAUSE_S)):
        raise Failure("the application never worked")
    time.sleep(10)
    shell.must(NOISE_BEFORE, "bystander")
    before = shell.must("reckon why -n $NS deployment/front")
    result = {"before": "quiet" if "Symptom: none" in before and "Cause:" not in before else "false-alarm"}

    [(key, change)] = case.change.items()
    changed = manifest(key, merge(objects.get(key), change)) if change else ""
    with ONE_PLAN:
        code, plan = shell.run("reckon plan -n $NS " + ("--force-conflicts -f -" if change else f"--delete {key.lower()}"), author, changed)
    result |= {"plan": {0: "warning" if re.search("^warning", plan, re.MULTILINE) else "nothing", 4: "problem"}.get(code, "error")}
    shell.must(apply if change else f"kubectl delete {key}", author, changed)
    shell.must(NOISE_AFTER, "bystander")
    shell.must(case.then, "bystander")
    look = f"kubectl get pods,events; kubectl describe {case.ask}; kubectl logs -l app --all-containers --prefix --ignore-errors --tail=12"
    if not holds_within(LIMIT_S, lambda: not shell.holds(case.works) and re.search(case.sign, shell.run(look, quiet=True)[1]), PAUSE_S):
        raise Failure("the fault never showed")
    time.sleep(30)
    shell.run(f"{look}; date -u +%FT%TZ")

    writes = "".join(shell.must(f"reckon history -A --user {user}") for user in (author, case.accomplice) if user)
    guilty = re.findall(r"^\d+", writes, re.MULTILINE)
    questions = {"why": case.ask, "near": case.near or case.ask, "namespace": ""}
    if not shell.holds("answers front"):
        questions["front"] = "deployment/front"
    answers = {target: shell.run(f"reckon why -n $NS {target}")[1] for target in dict.fromkeys(questions.values())}
    result |= {column: score(answers[target], guilty) for column, target in questions.items()}

    def repair(command: str, seconds: int = 180) -> str:
        if shell.run(command)[0]:
            return "refused"
        if not holds_within(seconds, lambda: shell.holds(case.works), PAUSE_S):
            return "no-repair"
        return "relapses" if case.lasts and holds_within(case.lasts, lambda: not shell.holds(case.works), PAUSE_S) else "repairs"

    if undo:
        printed = re.search(r"^Undo: +(reckon [\w ./=-]+)", answers[case.ask], re.MULTILINE)
        is_right = result["why"].startswith("right")
        result["printed-undo"] = repair(printed[1], 180 if is_right else 40) if printed else "none"
        if not (printed and is_right):
            result["true-undo"] = repair(f"reckon undo {guilty[0]}")
    return result


def run_case(path: Path, variables: dict[str, str], logs: Path, undo: bool) -> dict[str, str]:
    variables = variables | {"NS": "shop-" + hashlib.sha256(path.stem.encode()).hexdigest()[:5]}
    shell = Shell(logs / f"{path.stem}.log", variables)
    try:
        result = stage(Case(**yaml.safe_load(Template(path.read_text()).safe_substitute(variables))), shell, undo)
    except Failure as error:
        print(f"{path.stem}: {error}", file=sys.stderr)
        result = {"why": "not-staged"}
    shell.run("kubectl get pods,events; kubectl delete namespace $NS --wait=false")
    print(f"{path.stem:28}", *(f"{column}={value}" for column, value in result.items()), flush=True)
    return result


@contextmanager
def cluster(logs: Path) -> Iterator[dict[str, str]]:
    """Starts a server, an agent and the webhook in the current directory, and yields the variables that cases may use."""
    shell = Shell(logs / "prepare.log", {"NS": "default", "IMAGE": IMAGE})
    shell.must(PREPARE)
    webhook = ThreadingHTTPServer(("127.0.0.1", 0), Webhook)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain("webhook.crt", "webhook.key")
    webhook.socket = tls.wrap_socket(webhook.socket, server_side=True)
    threading.Thread(target=webhook.serve_forever, daemon=True).start()
    # Names that no longer resolve in the cluster are not forwarded to the host's name server.
    Path("resolv.conf").write_text("nameserver 127.0.0.1\n")
    script = "mount --bind resolv.conf /etc/resolv.conf && mount --make-rshared / && exec reckon up --data-dir=data --servers=1 --node-grace=5m"
    with processes.running(logs / "up.log", "unshare", "--mount", "sh", "-c", script):
        until("the cluster", lambda: shell.holds("test -f $KUBECONFIG && kubectl wait node/agent-1 --for=condition=Ready"), LIMIT_S)
        shell.add_user("deployer")
        shell.add_user("bystander")
        yield {
            "WEBHOOK_URL": f"https://127.0.0.1:{webhook.server_port}/",
            "WEBHOOK_CA": base64.b64encode(Path("webhook.crt").read_bytes()).decode(),
        }
        shell.run(f"reckon export >'{logs}/history.jsonl'")


def reaches_scores(results: dict[Path, dict[str, str]]) -> bool:
    errors = [path.stem for path, result in results.items() if {"wrong-cause", "false-alarm", "not-staged"} & set(result.values())]
    errors += [f"the plan of {path.stem}" for path, result in results.items() if path.stem in FORESEEABLE and result.get("plan") != "problem"]
    for folder, column, needed in SCORES:
        answers = [result[column] for path, result in results.items() if path.parent.name == folder and column in result]
        right = sum(answer.startswith("right") for answer in answers)
        print(f"{folder}, {column}: {right} of {len(answers)} right")
        if right < needed:
            errors.append(f"{folder}, {column}")
    print("Failed:", "; ".join(errors) or "nothing")
    return not errors


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("reckon", type=Path)
    parser.add_argument("cases", nargs="*", type=Path, help="the default is all, with the check of the scores")
    parser.add_argument("--jobs", type=int, default=8, help="the number of cases that run at once")
    parser.add_argument("--logs", type=Path, help="the directory for each case's commands and their output")
    parser.add_argument("--no-undo", action="store_true", help="do not try the repairs")
    options = parser.parse_args()
    require_isolation()

    paths = [path.resolve() for path in options.cases or sorted(HERE.glob("*/*.yaml"))]
    os.environ["PATH"] = f"{options.reckon.resolve().parent}:{os.environ['PATH']}"
    logs = (options.logs or Path(tempfile.mkdtemp(prefix="diagnosis-"))).resolve()
    logs.mkdir(parents=True, exist_ok=True)
    print(f"Transcripts are in {logs}", flush=True)
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as work:
        os.chdir(work)
        with cluster(logs) as variables, ThreadPoolExecutor(options.jobs) as pool:
            results = list(pool.map(lambda path: run_case(path, variables, logs, not options.no_undo), paths))
    for column in dict.fromkeys(column for result in results for column in result):
        counts = Counter(result[column] for result in results if column in result)
        print(f"{column}:", ", ".join(f"{count} {value}" for value, count in counts.most_common()))
    if not options.cases:
        return int(not reaches_scores(dict(zip(paths, results, strict=True))))
    right = sum(result["why"].startswith("right") and result["before"] == "quiet" for result in results)
    print(f"{right} of {len(results)} right")
    return int(right < len(results))


if __name__ == "__main__":
    sys.exit(main())
