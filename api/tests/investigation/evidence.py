#!/usr/bin/env python3
"""An auditor's requests, with the commands of docs/history/evidence.md: evidence.py RECKON. Run it inside .ci/isolated."""

import csv
import io
import json
import re
import shlex
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from audited_server import (
    SECRETS,
    Server,
    certificate_id,
    quiet_moment,
    server,
    token_id,
)
from lab.api import Api
from lab.failure import Failure
from lab.waiting import until

NOTHING = r"^No changes found\.\nSearched: [^\n]*\n$"
PAGE = Path(__file__).resolve().parents[3] / "docs/history/evidence.md"


def shows(api: Api, command: str, pattern: str, code: int = 0) -> None:
    output = api.run(command, code)
    assert re.search(pattern, output, re.DOTALL), f"{command}: {output}"


def rows(api: Api, command: str) -> list[dict[str, str]]:
    return list(csv.DictReader(io.StringIO(api.run(f"{command} -o csv 2>/dev/null"))))


def on_terminal(command: str, answer: str) -> str:
    return f"echo {answer} | SHELL=/bin/sh script -qec {shlex.quote(command)} /dev/null"


def a_time_without_recording_is_named(own: Server) -> None:
    own.start("--no-access-history")
    own.admin.run("kubectl create secret generic db --from-literal password=sample; kubectl get secret db -o yaml")
    shows(own.admin, "reckon history secret/db --verb read", "Not seen, because recording was turned off: accesses through one from")
    # Without the flag the server inherits the setting, and an edit can then change it.
    own.stop()
    own.start()
    own.set_access_history(is_off=False)
    own.stop()
    own.start()
    shows(own.admin, "reckon history secret/db --verb read", "turned off.*turned on again.*Not seen, because recording was turned off")
    shows(own.admin, f"reckon history secret/db --verb read --since {quiet_moment()}", NOTHING)


def a_refused_person_is_listed(own: Server) -> None:
    own.user("stranger").run("kubectl get secret db", code=1)
    for scope in ["-A", "-n default", "secret/db"]:
        shows(own.admin, f"reckon history {scope} --verb denied", 'stranger.*403: cannot get resource "secrets"')


def no_read_is_dated_after_a_revocation(own: Server) -> None:
    alice = own.user("alice", "system:masters")
    alice.run("kubectl create token default --duration 8760h")
    # The later reads are only counted, and their record waits.
    for pause in [1, 0, 0]:
        alice.get(f"{SECRETS}/db")
        time.sleep(pause)
    own.admin.run("reckon certificate revoke user/alice")
    revoked = quiet_moment()
    reads = "reckon history -A secrets --verb read --user alice"
    assert sum(int(it["count"]) for it in rows(own.admin, f"{reads} --until {revoked}") if it["user"] == "alice") == 3
    shows(own.admin, f"{reads} --since {revoked}", NOTHING)
    # An export goes by the time of writing, so two in a row have each read once.
    counts = [own.admin.run(f"reckon export --verb read --user alice {it} {revoked} 2>/dev/null | jq -s 'map(.access.count) | add // 0'") for it in ["--until", "--since"]]
    assert sum(map(int, counts)) == 3, counts


def an_auditor_gets_the_usual_evidence(own: Server) -> None:
    auditor = own.user("auditor")
    own.admin.run("kubectl create clusterrolebinding auditor --clusterrole reckon:auditor --user auditor")
    own.admin.run("kubectl create clusterrolebinding early --clusterrole cluster-admin --user early; kubectl delete clusterrolebinding early")
    start = quiet_moment()
    own.admin.run("kubectl create clusterrolebinding support --clusterrole cluster-admin --user '=cmd()' --user bob")
    own.admin.run("kubectl create rolebinding editors --clusterrole edit --user eve")
    during = quiet_moment()
    own.admin.run("kubectl delete clusterrolebinding support")

    commands = re.findall(r"`(reckon [^`]*)`", "".join(line for line in PAGE.read_text().splitlines() if line.startswith("|")))
    assert len(commands) >= 15
    for command in commands:
        assert "sample" not in auditor.run(command) and "c2FtcGxl" not in auditor.run(command), command
    for command in ["kubectl get secret db", "reckon history secret/db --show-secrets", "reckon backup create --backup file://$PWD/backup", "reckon token-key list"]:
        shows(auditor, command, "[Ff]orbidden|cannot", code=1)

    def users(flags: str) -> dict[str, dict[str, str]]:
        return {it["subject"]: it for it in rows(auditor, f"reckon access {flags}") if it["kind"] == "User" and not it["subject"].startswith("system:")}

    assert users(f"--since {start}").keys() == {"'=cmd()", "bob"}
    assert users("--since 3mo").keys() == {"'=cmd()", "bob", "early", "alice"}
    assert users("") == {}
    bob = users(f"--since {during}")["bob"]
    assert start < bob["granted"] < during < bob["ended"] and bob["granted_by"] == bob["ended_by"] == "admin", bob
    assert users(f"--at {during}")["bob"]["ended"] == ""
    assert users("--since 3mo")["alice"]["ended_by"] == "admin"
    own.admin.run("kubectl create clusterrole lister --verb list --resource secrets; kubectl create clusterrolebinding lena --clusterrole lister --user lena")
    readers = next(it for it in commands if "secrets'" in it)
    assert "lena" in auditor.run(readers) and "lena" not in users("--can 'get secrets'")
    assert "eve" in users("--can 'create pods/exec'") and "warning" not in auditor.run("reckon access --can 'create pods/exec'")
    shows(auditor, "reckon access --can 'create pods/exce'", 'warning: pods have no subresource "exce"')
    shows(auditor, "reckon access --can 'get secrest'", 'warning: this cluster has no resource "secrest"')
    assert "warning" not in auditor.run("reckon access --can 'impersonate users'; reckon access --can 'get nodes/metrics'")
    for command in ["history -A", "history secret/db", "access", "access alice", "images", "export"]:
        shows(auditor, f"reckon {command} 2>&1 >/dev/null", r"(^|\n)Searched: ")
    for command in ["history -A", "history clusterrolebinding/lena", "access", "access alice", "images"]:
        assert json.loads(auditor.run(f"reckon {command} -o json 2>/dev/null"))["coverage"]["searched"], command
    assert users("--can 'get secrets' -n default")["eve"]["namespace"] == "default" and users("--role edit").keys() == {"eve"}
    shows(auditor, "reckon access", "cannot know an identity provider's groups")
    shows(auditor, "reckon access alice", "REVOKED.*user/alice was revoked at.*Credentials that this user issued.*serviceaccounts/default/default")
    assert "system:masters may do everything" not in auditor.run("reckon access alice")
    shows(auditor, "reckon history -A", "certificates of user/alice revoked")


def every_sort_of_refusal_is_listed(own: Server) -> None:
    start = quiet_moment()
    users = {name: own.user(name) for name in ["plain", "borrower", "granter", "revoked"]}
    for name in users:
        own.admin.run(f"kubectl create rolebinding {name} --clusterrole admin --user {name}")
    own.admin.run("reckon certificate revoke user/revoked; kubectl create configmap settings")
    users["plain"].run("kubectl get configmap settings -o yaml; ! kubectl get nodes; ! kubectl -n absent get pods")
    users["borrower"].run("! kubectl --as admin get --raw /api/v1/namespaces/default/pods")
    users["granter"].run("! kubectl create rolebinding more --clusterrole cluster-admin --user granter")
    users["revoked"].run("! kubectl get --raw /api/v1/namespaces/default/secrets/db")
    own.admin.run("! curl -sf --cacert data/pki/ca.crt https://127.0.0.1:26443/api/v1/secrets")

    refused = rows(own.admin, f"reckon history -A --verb denied --since {start}")
    assert {(it["user"], it["resource"], it["namespace"], it["detail"].split(" resource ")[0]) for it in refused} == {
        ("plain", "nodes", "", "403: cannot list"),
        ("plain", "pods", "absent", "403: cannot list"),
        ("borrower", "pods", "default", '403: cannot impersonate "admin" to list'),
        ("granter", "rbac.authorization.k8s.io/rolebindings", "default", "403: admission refused to create"),
        ("revoked", "secrets", "default", "401: the certificate has been revoked, in a request to get"),
    }, refused
    for row in refused:
        assert row["address"].startswith("127.0.0.1:") and row["client"].startswith("kubectl"), row
        assert row["credential"] == certificate_id(users[row["user"]]), row
    assert {it["verb"] for it in rows(own.admin, f"reckon history -A --user plain --access --since {start}")} == {"denied"}
    shows(own.admin, f"reckon history -A --verb denied --user system:anonymous --since {start}", "^Nothing matches.*Not seen.*refusals of system:anonymous")
    shows(own.admin, f"reckon history configmap/settings --verb read --since {start}", "^Nothing matches.*Not seen.*reads of configmaps")
    exported = json.loads(own.admin.run("reckon export --verb denied --user granter --format audit 2>/dev/null | tail -n 1"))
    assert (exported["verb"], exported["responseStatus"]["code"]) == ("create", 403), exported
    assert exported["user"]["extra"] == {"authentication.kubernetes.io/credential-id": [certificate_id(users["granter"])]}


def one_row_has_the_whole_story(own: Server) -> None:
    remover = own.user("remover", "system:masters")
    own.admin.run("kubectl create namespace staging; kubectl -n staging create secret generic key")
    own.admin.run("kubectl create clusterrolebinding temporary --clusterrole cluster-admin --user contractor --serviceaccount staging:ci")
    remover.run("kubectl delete namespace staging; kubectl delete clusterrolebinding temporary")

    row = rows(own.admin, "reckon history secret/key -n staging")[-1]
    assert (row["user"], row["person"], row["credential"]) == ("namespace-controller", "remover", certificate_id(remover)), row
    assert row["person_client"].startswith("kubectl") and row["person_address"].startswith("127.0.0.1:"), row
    shows(own.admin, "reckon history secret/key -n staging -o wide", rf"CHANGE +CLIENT +ADDRESS +CREDENTIAL\n.*remover via .* kubectl/.* 127.0.0.1:\d+ +{row['credential']}")
    grants = [(it["verb"], it["role"], it["subjects"]) for it in rows(own.admin, "reckon history clusterrolebinding/temporary")]
    assert grants == [(verb, "ClusterRole/cluster-admin", "User/contractor, ServiceAccount/staging/ci") for verb in ["create", "delete"]]
    shows(own.admin, "reckon history clusterrolebinding/temporary", "created; ClusterRole/cluster-admin for User/contractor")


def the_recipes_work(own: Server) -> None:
    own.admin.run("kubectl create namespace shop; kubectl -n shop create serviceaccount deployer; kubectl -n shop create secret generic db --from-literal a=b")
    own.admin.run("kubectl -n shop create rolebinding deployer --clusterrole edit --serviceaccount shop:deployer")
    sound, leaked = (own.admin.run("kubectl -n shop create token deployer").strip() for _ in range(2))
    own.with_token(sound).get("/api/v1/namespaces/shop/secrets/db")
    thief = own.with_token(leaked)
    thief.get("/api/v1/namespaces/shop/secrets/db")
    container = {"name": "c", "image": "example.com/miner:1", "securityContext": {"privileged": True}}
    thief.send("POST", "/api/v1/namespaces/shop/pods", {"metadata": {"name": "tool"}, "spec": {"containers": [container]}})
    assert "403" in failure(thief, "/api/v1/namespaces/kube-system/secrets")
    own.admin.run("kubectl -n shop delete serviceaccount deployer")
    assert "401" in failure(thief, "/api/v1/namespaces/shop/secrets/db")

    trail = rows(own.admin, f"reckon history -A --credential {token_id(leaked)} --access")
    found = sorted((it["verb"], it["resource"], it["namespace"], it["count"]) for it in trail if it["verb"] != "gap")
    assert found == [("create", "pods", "shop", "1"), ("denied", "secrets", "kube-system", "1"), ("denied", "secrets", "shop", "1"), ("read", "secrets", "shop", "1")]
    for scope, count in [("-n shop serviceaccount/deployer", 2), ("-n kube-system secrets", 1), ("-A", 2)]:
        refused = rows(own.admin, f"reckon history {scope} --verb denied --credential {token_id(leaked)}")
        assert sum(it["verb"] == "denied" for it in refused) == count, (scope, refused)
    shows(own.admin, "reckon history -A --credential 1234", "invalid credential.*JTI=", code=1)

    account, privileged, image = re.findall(r"```sh\n(.*?)```", PAGE.read_text(), re.DOTALL)
    assert all(token_id(it) in own.admin.run(account) for it in [sound, leaked])
    for recipe in [privileged, image]:
        shows(own.admin, recipe, r"\S+Z\tsystem:serviceaccount:shop:deployer\tpods\tshop\ttool\n")
        assert own.admin.run(recipe).count("\t") == 4


def failure(api: Api, path: str) -> str:
    try:
        api.get(path)
    except Failure as error:
        return str(error)
    raise AssertionError(f"{path} was not refused")


def holders_cost_as_much_as_their_number(own: Server) -> None:
    assert own.process
    ticks = []
    for count in [200, 2000]:
        own.admin.run(f"kubectl create namespace team-{count}")
        role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"}
        binding = {"metadata": {"name": "all"}, "roleRef": role, "subjects": [{"kind": "User", "name": f"user-{it}"} for it in range(count)]}
        own.admin.send("POST", f"/apis/rbac.authorization.k8s.io/v1/namespaces/team-{count}/rolebindings", binding)
        before = cpu_ticks(own.process.pid)
        holders = own.admin.get(f"/reckon/v1/holders?role=view&namespace=team-{count}")["items"]
        ticks.append(max(cpu_ticks(own.process.pid) - before, 4))
        assert len(holders) == count and all(it["granted"] for it in holders)
    print("CPU ticks for 200 and for 2,000 subjects:", ticks)
    assert ticks[1] <= 20 * ticks[0], ticks


def cpu_ticks(pid: int) -> int:
    fields = Path(f"/proc/{pid}/stat").read_text().split()
    return int(fields[13]) + int(fields[14])


def small_requests_work(own: Server) -> None:
    own.admin.run('reckon --kubeconfig "$KUBECONFIG" retention set --all 1y --dry-run')
    assert own.admin.run("reckon get secrets,clusterroles -o name") == own.admin.run("kubectl get secrets,clusterroles -o name")

    Path("policy.json").write_text(json.dumps({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [{"level": "Metadata", "omitStages": ["RequestReceived"]}]}))
    own.stop()
    own.start("--audit-policy-file=policy.json", "--audit-log-path=audit.jsonl")
    own.admin.run("kubectl get configmaps; kubectl get endpoints")
    marked = 'jq -r \'select(.annotations["k8s.io/deprecated"] == "true").objectRef.resource\' audit.jsonl'
    until("the audit log marks the deprecated API", lambda: own.admin.run(marked) == "endpoints\n")


def pruned_and_lost_time_is_outside(own: Server) -> None:
    own.admin.run("reckon backup create --backup file://$PWD/backup")
    own.admin.run("kubectl create clusterrolebinding lost --clusterrole cluster-admin --user lost")
    own.stop()
    own.admin.run("mv data old; mkdir data; cp -a old/pki data; reckon recover --backup file://$PWD/backup --data-dir data")
    own.start()
    for command in ["history -A clusterrolebindings --since 3mo", "access --since 3mo", "images --since 3mo"]:
        shows(own.admin, f"reckon {command}", "Searched: .*except 1 gap.*Not seen, because of a gap in the recording: the time from .* until the recovery")
    shows(own.admin, f"reckon history -A clusterrolebindings --since {quiet_moment()}", NOTHING)

    own.admin.run("reckon hold list -o json | jq -r '.items[]?.name' | xargs -r -n 1 reckon hold --release --yes; reckon retention set --all 20revisions --yes")
    until("history is pruned", lambda: own.admin.get("/reckon/v1/changes?limit=1")["horizon"])
    shows(own.admin, "reckon access --since 3mo", r"error: [^\n]*history before \d{4}-\S+Z has been pruned; begin the period at revision \d+ or later\n$", code=1)
    shows(own.admin, "reckon history -A --user nobody", r"^Nothing matches.*Not seen, because of pruning: history before revision")


def nothing_is_destroyed_by_a_typo(own: Server) -> None:
    admin, time_pattern = own.admin, r"\d{4}-\S+Z"
    shows(admin, "reckon history --since 20250101", "in the future.*a date", code=1)
    shows(admin, "reckon history --since 3M", "M means minutes")
    assert admin.get("/reckon/v1/revision?parse=2026-11-21+08:00:00.000+UTC")["parsed"] == "2026-11-21T08:00:00.000Z"
    policy = admin.get("/reckon/v1/retention")["all"]
    shows(admin, "reckon retention set --all 3", "3d for days, or 3revisions", code=2)
    shows(admin, on_terminal("reckon retention set --all 3revisions", "n"), f"deletes all history from {time_pattern} up to (now|{time_pattern}).*cancelled", code=1)
    assert admin.get("/reckon/v1/retention")["all"] == policy
    admin.run("reckon hold case --at 5; kubectl patch secret db -p '{\"stringData\": {\"password\": \"new\"}}'")
    shows(admin, on_terminal("reckon hold case --release", "n"), f"history from {time_pattern} until now.*cancelled", code=1)
    shows(admin, on_terminal("reckon hold case --at 50", "n"), "until 50.*cancelled", code=1)
    shows(admin, on_terminal("reckon hold case --at 4", "n"), "from revision")
    shows(admin, on_terminal("reckon shred secret/db", "n"), f"every past value of the Secret default/db from {time_pattern}.*cancelled", code=1)
    shows(admin, "reckon history secret/db --show-secrets --wide", "c2FtcGxl")
    shows(admin, on_terminal("reckon shred secret/db", "y"), "Shredded")
    shows(admin, on_terminal("reckon hold case --release --yes", "n"), "released")
    shows(admin, "reckon retention set --all 100000revisions </dev/null", "Recorded")


if __name__ == "__main__":
    with server(sys.argv[1]) as one:
        for part in [a_time_without_recording_is_named, a_refused_person_is_listed, no_read_is_dated_after_a_revocation,
                     an_auditor_gets_the_usual_evidence, every_sort_of_refusal_is_listed, one_row_has_the_whole_story, the_recipes_work,
                     holders_cost_as_much_as_their_number, small_requests_work, nothing_is_destroyed_by_a_typo, pruned_and_lost_time_is_outside]:
            part(one)
            print("ok:", part.__name__, flush=True)
