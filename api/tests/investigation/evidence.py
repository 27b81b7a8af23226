#!/usr/bin/env python3
"""An auditor's requests, with the commands of docs/history/evidence.md: evidence.py RECKON. Run it inside .ci/isolated."""

import csv
import io
import re
import shlex
import sys
import time
from pathlib import Path

from audited_server import SECRETS, Api, Server, quiet_moment, server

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
    own.stop()
    own.start()
    shows(own.admin, "reckon history secret/db --verb read", "turned off.*turned on again.*Not seen, because recording was turned off")
    shows(own.admin, f"reckon history secret/db --verb read --since {quiet_moment()}", r"^No changes found\.\n$")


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
    reads = "reckon history -A --verb read --user alice"
    assert sum(int(it["count"]) for it in rows(own.admin, f"{reads} --until {revoked}") if it["user"] == "alice") == 3
    shows(own.admin, f"{reads} --since {revoked}", r"^No changes found\.\n$")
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
    assert users("--can 'get secrets' -n default")["eve"]["namespace"] == "default" and users("--role edit").keys() == {"eve"}
    shows(auditor, "reckon access", "cannot know an identity provider's groups")
    shows(auditor, "reckon access alice", "REVOKED.*user/alice was revoked at.*Credentials that this user issued.*serviceaccounts/default/default")
    assert "system:masters may do everything" not in auditor.run("reckon access alice")
    shows(auditor, "reckon history -A", "certificates of user/alice revoked")


def nothing_is_destroyed_by_a_typo(own: Server) -> None:
    admin, time_pattern = own.admin, r"\d{4}-\S+Z"
    shows(admin, "reckon history --since 20250101", "in the future.*a date", code=1)
    shows(admin, "reckon history --since 3M", "M means minutes")
    assert admin.get("/reckon/v1/revision?parse=2026-11-21+08:00:00.000+UTC")["parsed"] == "2026-11-21T08:00:00.000Z"
    policy = admin.get("/reckon/v1/retention")["all"]
    shows(admin, on_terminal("reckon retention set --all 3", "n"), f"means 3 revisions.*deletes all history from {time_pattern} up to (now|{time_pattern}).*cancelled", code=1)
    assert admin.get("/reckon/v1/retention")["all"] == policy
    admin.run("reckon hold case --at 5; kubectl patch secret db -p '{\"stringData\": {\"password\": \"new\"}}'")
    shows(admin, on_terminal("reckon hold case --release", "n"), f"history from {time_pattern} until now.*cancelled", code=1)
    shows(admin, on_terminal("reckon hold case --at 50", "n"), "until 50.*cancelled", code=1)
    shows(admin, on_terminal("reckon hold case --at 4", "n"), "from revision")
    shows(admin, on_terminal("reckon shred secret/db", "n"), f"every past value of the Secret default/db from {time_pattern}.*cancelled", code=1)
    shows(admin, "reckon history secret/db --show-secrets --wide", "c2FtcGxl")
    shows(admin, on_terminal("reckon shred secret/db", "y"), "Shredded")
    shows(admin, on_terminal("reckon hold case --release --yes", "n"), "released")
    shows(admin, "reckon retention set --all 100000 </dev/null", "Recorded.*means 100000 revisions")


if __name__ == "__main__":
    with server(sys.argv[1]) as one:
        for part in [a_time_without_recording_is_named, a_refused_person_is_listed, no_read_is_dated_after_a_revocation,
                     an_auditor_gets_the_usual_evidence, nothing_is_destroyed_by_a_typo]:
            part(one)
            print("ok:", part.__name__, flush=True)
