#!/usr/bin/env python3
"""Draws any request and faults, and compares drawn searches with its own record: drawn_searches.py RECKON SEED STEPS SEARCHES [--no-faults].

Each matching request must be in the answer or outside the coverage that it states, and no answer may name a gap in a period that was
recorded whole. Without faults, nine of ten searches for what Reckon records must have no caveat. It needs root.
"""

import collections
import contextlib
import random
import re
import signal
import sys
import time
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from audited_server import (
    SECRETS,
    Server,
    certificate_id,
    now,
    quiet_moment,
    server,
    token_id,
)
from lab import processes
from lab.api import Api, Json
from lab.failure import Failure
from lab.waiting import until
from search_record import (
    ACCESSES,
    CHANGES,
    LONG_AGO,
    STRANGER,
    Act,
    Hole,
    Record,
    Search,
)

NAMES = ["a", "b", "c"]
NAMESPACES = ["default", "strict"]
POD = "shell"
ROBOT = "system:serviceaccount:default:robot"
REQUESTS = {"get": 30, "patch": 14, "create": 8, "delete": 5, "exec": 4, "token": 3, "absent namespace": 3, "escalate": 4, "privileged pod": 4, "impersonate": 8}
EVENTS = {"request": 88, "revoke": 3}
FAULTS = {"restart": 3, "kill": 2, "toggle": 2}
RESOURCES = {
    "read": ["secrets", "secrets", "secrets", "configmaps", ""],
    "create": ["configmaps", ""],
    "patch": ["secrets", "configmaps", ""],
    "delete": ["configmaps"],
    "exec": ["pods", ""],
    "issue": ["serviceaccounts"],
    "denied": ["", "", "secrets", "configmaps", "pods", "serviceaccounts", "rbac.authorization.k8s.io/rolebindings"],
}
ROUNDS = 10
# After these rounds, the older half of history is pruned.
PRUNING_ROUNDS = (6, 8)
# A horizon moves by no less.
HORIZON_STEP = 100


@dataclass(frozen=True)
class Sender:
    name: str
    credential: str
    api: Api


@dataclass(frozen=True)
class Request:
    method: str
    resource: str
    namespace: str
    name: str
    body: Json | None = None
    impersonated: str = ""

    def path(self) -> str:
        group, _, plural = self.resource.rpartition("/")
        collection = f"{f'/apis/{group}' if group else '/api'}/v1/namespaces/{self.namespace}/{plural}"
        if self.resource == "serviceaccounts":
            return f"{collection}/{self.name}/token"
        return collection if self.method == "POST" else f"{collection}/{self.name}"

    def verbs(self, status: int) -> list[str]:
        """What the request has done, by its response."""
        if status in (401, 403):
            return ["denied"]
        if status >= 300:
            return []
        if self.resource == "serviceaccounts":
            return ["issue"]
        verb = {"GET": "read", "POST": "create", "PATCH": "patch", "DELETE": "delete"}[self.method]
        # The answer to a patch has the Secret's values.
        return [verb, "read"] if (verb, self.resource) == ("patch", "secrets") else [verb]


class History:
    def __init__(self, own: Server, rng: random.Random, stack: contextlib.ExitStack) -> None:
        self.server = own
        self.rng = rng
        self.record = Record()
        self.is_off = False
        self.started = now()
        own.start()
        self.create_objects()
        self.run_pod(stack)

        self.members = [self.person(name, "system:masters") for name in ["ann", "bob"]]
        self.editor = self.person("cat")
        self.tokens = [self.token() for _ in range(2)]
        self.others = [self.person("dan"), Sender(STRANGER, "", own.with_token("forged"))]
        self.moments = [quiet_moment()]

    def create_objects(self) -> None:
        admin = self.server.admin
        admin.run("kubectl create namespace strict; kubectl label namespace strict pod-security.kubernetes.io/enforce=baseline")
        admin.run("kubectl create serviceaccount robot; kubectl create rolebinding robot --clusterrole edit --serviceaccount default:robot")
        for namespace in NAMESPACES:
            admin.run(f"kubectl -n {namespace} create rolebinding cat --clusterrole admin --user cat")
            for name in NAMES:
                admin.send("POST", SECRETS.replace("default", namespace), {"metadata": {"name": name}, "stringData": {"key": "0"}})

    def run_pod(self, stack: contextlib.ExitStack) -> None:
        admin = self.server.admin
        admin.run("reckon token create agent >token 2>/dev/null; mkdir images; reckon demo-image shell:1 --to images")
        flags = ["--server=https://127.0.0.1:26443", "--token-file=token", "--data-dir=agent", "--images=images", "--name=node"]
        stack.callback(admin.run, "reckon agent --data-dir=agent --remove")
        stack.enter_context(processes.running(Path("agent.log"), "reckon", "agent", *flags))
        admin.run(f"kubectl run {POD} --image reckon.local/shell:1 --image-pull-policy Never --command -- sh -c 'sleep 99999'")

    def person(self, name: str, *groups: str) -> Sender:
        api = self.server.user(name, *groups)
        return Sender(name, certificate_id(api), api)

    def token(self) -> Sender:
        """It is bound to a Secret, whose deletion revokes it."""
        anchor = f"anchor-{self.rng.getrandbits(32)}"
        self.server.admin.run(f"kubectl -n default create secret generic {anchor} --type anchor")
        token = self.server.admin.run(f"kubectl create token robot --duration 24h --bound-object-kind Secret --bound-object-name {anchor}").strip()
        return Sender(ROBOT, token_id(token), self.server.with_token(token))

    def senders(self) -> list[Sender]:
        return [*self.members, self.editor, *self.tokens, *self.others]

    def step(self, events: dict[str, int]) -> None:
        event = self.rng.choices(list(events), list(events.values()))[0]
        if event == "request":
            self.request(self.rng.choices(list(REQUESTS), list(REQUESTS.values()))[0])
            return
        if event == "revoke":
            self.revoke()
        else:
            self.restart(event)
        self.moments.append(quiet_moment())

    def request(self, sort: str) -> None:
        if sort == "exec":
            self.exec()
            return
        # An administrator may grant any role.
        sender = self.editor if sort == "escalate" else self.rng.choice(self.senders() + self.members * 3)
        results = []
        for _ in range(self.rng.choice([1, 1, 3])):
            request = self.draw(sort)
            results.append((request, send(sender, request)))
        self.moments.append(quiet_moment())

        for request, status in results:
            for verb in request.verbs(status):
                is_refused = verb == "denied"
                # Only administrators may impersonate, and they ask for a user with all rights.
                impersonated = "" if is_refused else request.impersonated
                name = "" if is_refused else request.name
                act = Act(sender.name, verb, request.resource, request.namespace, name, self.moments[-2], self.moments[-1], impersonated, sender.credential)
                self.record.acts.append(act)

    def draw(self, sort: str) -> Request:
        namespace, name = self.rng.choice(NAMESPACES), self.rng.choice(NAMES)
        resource = self.rng.choice(["secrets", "secrets", "configmaps"])
        metadata = {"name": name}
        role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"}
        container = {"name": "c", "image": "none", "securityContext": {"privileged": True}}
        return {
            "get": Request("GET", resource, namespace, name),
            "patch": Request("PATCH", resource, namespace, name, {"metadata": {"labels": {"n": str(self.rng.getrandbits(32))}}}),
            "create": Request("POST", "configmaps", namespace, name, {"metadata": metadata}),
            "delete": Request("DELETE", "configmaps", namespace, name),
            "token": Request("POST", "serviceaccounts", "default", "default", {"spec": {}}),
            "absent namespace": Request("GET", resource, "absent", name),
            "escalate": Request("POST", "rbac.authorization.k8s.io/rolebindings", namespace, "more", {"metadata": {"name": "more"}, "roleRef": role}),
            "privileged pod": Request("POST", "pods", "strict", name, {"metadata": metadata, "spec": {"containers": [container]}}),
            "impersonate": Request("GET", resource, namespace, name, impersonated="zoe"),
        }[sort]

    def exec(self) -> None:
        sender, command = self.rng.choice(self.members), f"kubectl exec {POD} -- sh -c :"
        until("the agent is connected", lambda: self.server.admin.run(command) == "")
        sender.api.run(command)
        self.moments.append(quiet_moment())
        # kubectl reads the pod first.
        for verb in ["read", "exec"]:
            self.record.acts.append(Act(sender.name, verb, "pods", "default", POD, self.moments[-2], self.moments[-1], credential=sender.credential))

    def revoke(self) -> None:
        """The old credential stays in use."""
        if self.rng.random() < 0.5:
            old = self.members.pop(0)
            self.server.admin.run(f"reckon certificate revoke user/{old.name}")
            self.others.append(old)
            self.members.append(self.person(old.name, "system:masters"))
        else:
            self.server.admin.run("kubectl delete secrets --field-selector type=anchor")
            self.others.append(self.tokens[0])
            self.tokens = [self.token() for _ in range(2)]

    def restart(self, sort: str) -> None:
        if sort == "toggle":
            self.server.set_access_history(is_off=not self.is_off)
        self.server.stop(signal.SIGKILL if sort == "kill" else signal.SIGTERM)
        was_off = self.is_off
        began = self.started
        self.started = now()
        self.is_off = was_off != (sort == "toggle")
        time.sleep(1)
        self.server.start()
        if was_off or sort == "kill":
            self.record.holes.append(Hole(ACCESSES, began, now()))

    def prune(self) -> None:
        admin = self.server.admin
        revision = admin.get("/reckon/v1/revision")["revision"]
        before = admin.get("/reckon/v1/changes?limit=1")["horizon"]
        kept = revision - max(revision // 2, before + HORIZON_STEP)
        admin.run(f"reckon retention set --all {kept}revisions --yes")
        until("history is pruned", lambda: admin.get("/reckon/v1/changes?limit=1")["horizon"] > before)
        admin.run("reckon retention set --all forever")
        horizon = admin.get("/reckon/v1/changes?limit=1")["horizon"]
        first = admin.get(f"/reckon/v1/events?from={horizon + 1}&limit=1")["items"][0]
        self.record.holes.append(Hole((*ACCESSES, *CHANGES), "", first["time"]))
        self.moments.append(quiet_moment())

    def judge_a_search(self) -> str:
        verb = self.rng.choice(["read", "read", "denied", "denied", *RESOURCES])
        resource = self.rng.choice(RESOURCES[verb])
        first = self.rng.randrange(len(self.moments) - 1)
        last = min(first + self.rng.choice([1, 3, 10, 1000]), len(self.moments) - 1)
        sender = self.rng.choice(self.senders())
        user, credential = self.rng.choice([("", ""), (sender.name, ""), ("", sender.credential)])
        has_name = resource in ("secrets", "configmaps") and verb != "denied"
        search = Search(
            verb=verb,
            resource=resource,
            namespace=self.rng.choice(["", *NAMESPACES, *["absent"] * (verb == "denied")]),
            name=self.rng.choice(["", *NAMES]) if has_name else "",
            user=user,
            credential=credential,
            since=self.rng.choice([self.moments[first]] * 4 + [LONG_AGO, ""]),
            until=self.moments[last],
        )
        return self.record.judge(self.server.admin, search, [Hole(ACCESSES, self.started, now())] * self.is_off)


def send(sender: Sender, request: Request) -> int:
    """Returns the response's status."""
    own = sender.api.headers
    if request.impersonated:
        sender.api.headers = own | {"Impersonate-User": request.impersonated, "Impersonate-Group": "system:masters"}
    sender.api.connection.close()
    try:
        sender.api.send(request.method, request.path(), request.body)
    except Failure as error:
        return int(re.findall(r": (\d{3}) ", str(error))[0])
    finally:
        sender.api.headers = own
    return 200


def main(program: str, seed: int, steps: int, searches: int, has_faults: bool) -> None:
    with server(program) as own, contextlib.ExitStack() as stack:
        history = History(own, random.Random(seed), stack)
        verdicts: collections.Counter[str] = collections.Counter()
        for number in range(ROUNDS):
            for _ in range(steps // ROUNDS):
                history.step(EVENTS | FAULTS if has_faults else EVENTS)
            if has_faults and number in PRUNING_ROUNDS:
                history.prune()
            verdicts.update(history.judge_a_search() for _ in range(searches // ROUNDS))

        sorts = collections.Counter(act.sort() for act in history.record.acts)
        print(f"seed {seed}: {dict(sorts)}, {len(history.record.holes)} periods that were not recorded whole; {dict(verdicts)}")
        share = verdicts["no caveat"] / (verdicts["no caveat"] + verdicts["caveat"])
        assert share >= (0.2 if has_faults else 0.9)


if __name__ == "__main__":
    seed, steps, searches = map(int, sys.argv[2:5])
    main(sys.argv[1], seed, steps, searches, has_faults=sys.argv[5:] != ["--no-faults"])
