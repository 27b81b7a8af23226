#!/usr/bin/env python3
"""Who made a change in a real Kubernetes, and when: authors.py RECKON. Run it inside .ci/isolated."""

import concurrent.futures
import json
import signal
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab.api import Api, Json
from lab.waiting import until
from mirror import ANN, MAPS, WRITES, now, revision, shows
from peer import Peer, start

CHART = Path(__file__).resolve().parents[3] / "packaging/chart"
RULES: list[Json] = [{"level": "RequestResponse", "verbs": WRITES, "namespaces": ["default"]}, {"level": "Metadata", "verbs": WRITES}]
WEBHOOK = ("admin.kubeconfig", "--admission-webhook", "--tls-sni-cert-key=tls.crt,tls.key")


def client(peer: Peer, user: str) -> Api:
    api = Api(peer.source.kubeconfig)
    api.headers = {"Impersonate-User": user, "Impersonate-Group": "system:masters"}
    return api


def changes(peer: Peer, search: str) -> list[Json]:
    return [json.loads(line) for line in peer.mirror.run(f"reckon export {search} 2>/dev/null").splitlines()]


def the_webhook_names_concurrent_users(peer: Peer) -> None:
    """The chart's Service leads to loopback."""
    peer.source.run(f"""helm template mirror {CHART} --set image=none,admissionWebhook.enabled=true -s templates/webhook.yaml |
            kubectl create --dry-run=client -o json -f - | jq 'if .kind == "Service" then .spec = {{type: "ExternalName", externalName: "localhost"}}
                elif .webhooks then .webhooks[0].clientConfig.service.port = 6490 else . end' | kubectl create -f -
        for file in tls.crt tls.key; do kubectl get secret mirror-webhook -o json | jq -r --arg file $file '.data[$file]' | base64 -d >$file; done
        kubectl create configmap shared --from-literal euro=10; kubectl create deployment web --image a --replicas 0""")
    peer.start_mirror(*WEBHOOK)
    peer.source.run("kubectl create configmap dry --dry-run=server; kubectl create secret generic unseen; kubectl auth can-i get pods")
    revision(peer, "secret/unseen", "true")
    status = peer.mirror.get("/reckon/v1/status")
    assert status["mirror"]["admission"]["read"] == 0, status

    def write(user: str) -> None:
        api = client(peer, user)
        for number in range(10):
            api.send("POST", MAPS, {"metadata": {"name": f"{user}-{number}"}})
            for count in range(2):
                api.send("PATCH", f"{MAPS}/shared", {"data": {user: f"{number}.{count}"}})
            api.send("DELETE", f"{MAPS}/{user}-{number}")

    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(write, ["ann", "bob", "cat"]))
    search = f"configmaps --since {status['revision'] + 1}"
    until("all changes are recorded", lambda: len(changes(peer, search)) == 120)
    named = [it for it in changes(peer, search) if it["actor"]["name"]]
    for change in named:
        written = json.dumps(change["diff"]) if change["key"]["name"] == "shared" else change["key"]["name"]
        assert change["actor"]["name"] in written and change["actor"]["certainty"] == "inferred", change
    print(f"{len(named)} of 120 changes have their author")
    assert len(named) >= 114
    peer.source.run(f"{ANN} scale deployment/web --replicas 1; {ANN} set env deployment/web A=1")
    shows(peer.mirror, "reckon history deployment/web", r"ann[^\n]*\(inferred\) +Scale.*ann[^\n]*env")
    shows(peer.mirror, "reckon export pods 2>/dev/null | jq -r .actor.kind | sort -u", "^reconciler\n$")
    api = client(peer, "eve")
    api.send("POST", MAPS, {"metadata": {"name": "large"}, "data": {"text": "x" * 1_000_000}})
    api.send("PATCH", f"{MAPS}/large", {"data": {"more": "y"}})
    shows(peer.mirror, "reckon history configmap/large", r"eve[^\n]*Create.*eve[^\n]*data.more")
    api.send("DELETE", f"{MAPS}/large")
    peer.mirror.run("head -c 13M /dev/zero | curl -sk https://127.0.0.1:6490/reckon/v1/source-admission --data-binary @- || true")
    shows(peer.mirror, "reckon status", "1 calls were refused")
    shows(peer.mirror, "reckon history configmap/shared --verb read", r"the mirror does not record it: [^\n]*accesses and refusals in its source")
    for stop in [signal.SIGSTOP, signal.SIGKILL]:
        peer.process.send_signal(stop)
        began = time.monotonic()
        peer.source.send("PATCH", f"{MAPS}/shared", {"data": {"stopped": stop.name}})
        assert time.monotonic() - began < 3
    peer.kill_mirror()


def an_authenticated_webhook_is_exact(peer: Peer) -> None:
    peer.source.run("""kubectl config view --raw -o json --kubeconfig reckon-mirror/audit-webhook.kubeconfig |
            jq '{apiVersion, kind, users: [.users[0] | .name = "mirror-webhook.default.svc:6490"]}' >caller.kubeconfig
        jq -n --arg file "$PWD/caller.kubeconfig" '{apiVersion: "apiserver.config.k8s.io/v1"} | . + {kind: "AdmissionConfiguration", plugins: [
            {name: "ValidatingAdmissionWebhook", configuration: (. + {kind: "WebhookAdmissionConfiguration", kubeConfigFile: $file})}]}' >admission.json""")
    with peer.apiserver_killed("--admission-control-config-file=admission.json"):
        time.sleep(1)
    peer.start_mirror(*WEBHOOK)
    client(peer, "dan").send("PATCH", f"{MAPS}/shared", {"data": {"dan": "1"}})
    shows(peer.mirror, "reckon history configmap/shared --user dan", r"dan[^\n]*\(exact\)")
    peer.source.run("kubectl delete validatingwebhookconfigurations --all; kubectl -n kube-public create configmap wrapped")
    revision(peer, "-n kube-public configmap/wrapped", "true")
    peer.kill_mirror()


def a_clouds_record_is_matched_after_a_restart(peer: Peer) -> None:
    peer.source.run("""cat audit*.log | grep '"name":"wrapped"' | jq -s '{events: map({message: tojson})}' >export; echo 'not JSON' >>export""")
    peer.process = peer.spawn("sh", "-c", "exec reckon mirror --kubeconfig admin.kubeconfig --audit-log - <export")
    shows(peer.mirror, "reckon history -n kube-public configmap/wrapped", r"admin by kubectl \(inferred\)")
    shows(peer.mirror, "reckon status", "Audit records since the start: 1 read, 1 matched, 1 unreadable")
    peer.kill_mirror()


def a_gap_keeps_authors_and_times(peer: Peer) -> None:
    ann, bob, public = client(peer, "ann"), client(peer, "bob"), "/api/v1/namespaces/kube-public/configmaps/wrapped"
    peer.start_mirror("admin.kubeconfig", "--audit-log=audit.log")
    time.sleep(6)
    peer.kill_mirror()
    began = now()
    ann.send("PATCH", f"{MAPS}/shared", {"data": {"euro": "0"}})
    for number, user in enumerate([ann, bob, ann]):
        user.send("PATCH", public, {"data": {"a": str(number)}})
        time.sleep(0.05)
    bob.send("DELETE", public)
    for number in range(5):
        peer.source.send("POST", MAPS, {"metadata": {"name": f"rotates-{number}"}, "data": {"a": "x" * 250_000}})
    bob.send("PATCH", f"{MAPS}/shared", {"data": {"euro": "0"}})
    time.sleep(1)  # A source gives times in whole seconds, and the period must contain that of the change.
    ended = now()
    time.sleep(3)
    peer.start_mirror("admin.kubeconfig", "--audit-log=audit.log")
    price = changes(peer, "configmap/shared")[-1]
    assert price["actor"]["name"] == "ann" and began[:19] <= price["sourceTime"]["earliest"][:19] == price["sourceTime"]["latest"][:19] <= ended, price
    for command in ["history", "blame"]:
        shows(peer.mirror, f"reckon {command} configmap/shared", price["sourceTime"]["earliest"][:19])
    shows(peer.mirror, "reckon why configmap/rotates-0", changes(peer, "configmap/rotates-0")[0]["sourceTime"]["earliest"][:19])
    shows(peer.mirror, "reckon history -n kube-public configmap/wrapped", r"as ann.*as bob.*as ann.*Z\.\.\S+Z +admin as bob[^\n]*deleted")
    shows(peer.mirror, f"reckon undo configmap/shared --since {began[:19]}Z --until {ended}", "euro")
    shows(peer.mirror, f"reckon undo -n kube-public --since {ended}", r"between \S+\.\d{3}Z and \S+\.\d{3}Z, so it may be outside the period", code=1)
    assert "gap" not in peer.mirror.run(f"reckon history -A --since {now()}")

    peer.process.send_signal(signal.SIGSTOP)
    bob.send("PATCH", f"{MAPS}/shared", {"data": {"asleep": "1"}})
    ended = now()
    time.sleep(20)
    peer.process.send_signal(signal.SIGCONT)
    revision(peer, "configmap/shared --field data.asleep", f'.actor.name == "bob" and .sourceTime and .sourceTime.latest[:19] <= "{ended}"')
    peer.catch_up()


def an_unreadable_object_is_a_gap_of_its_own(peer: Peer) -> None:
    entry = {"manager": "m", "operation": "Update", "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": json.loads('{"f:a":' * 600 + "{}" + "}" * 600)}
    peer.source.send("POST", MAPS, {"metadata": {"name": "deep", "managedFields": [entry]}})
    peer.source.run("kubectl create configmap after")
    shows(peer.mirror, "kubectl get configmap after -o name", "^configmap/after\n$")
    shows(peer.mirror, "reckon status", "Not up to date: configmaps@default/deep")
    shows(peer.mirror, "reckon history configmap/deep", "Not seen, because of a gap")
    peer.source.send("DELETE", f"{MAPS}/deep")
    peer.catch_up()
    shows(peer.mirror, f"reckon undo {revision(peer, 'configmap/deep --verb delete', 'true')}", "did not record this ConfigMap", code=1)


def the_senders_identity_can_only_post(peer: Peer) -> None:
    peer.mirror.run("""cp $KUBECONFIG old-admin; sed 's|/reckon/v1/source-audit||' reckon-mirror/audit-webhook.kubeconfig >sender; echo '{"items": []}' >events""")
    post = "kubectl --kubeconfig sender create --raw /reckon/v1/source-audit -f events"
    shows(peer.mirror, post, "writes")
    for command in ["kubectl get --raw /api/v1/secrets", "reckon retention set --renewals 1s", "reckon history -A"]:
        shows(peer.mirror, f"{command} --kubeconfig sender", "can only post", code=1)
    shows(peer.mirror, "curl -sk https://127.0.0.1:6490/reckon/v1/source-admission -d {}", "Forbidden")
    peer.mirror.run("reckon certificate revoke user/audit-webhook; reckon certificate revoke user/admin --force")
    for command in [post, "kubectl --kubeconfig old-admin get --raw /api"]:
        shows(peer.mirror, command, "revoked|logged in", code=1)
    shows(peer.mirror, "kubectl get configmaps", "shared")


if __name__ == "__main__":
    with start(sys.argv[1], RULES, "--audit-log-maxsize=1") as cluster:
        for part in [the_webhook_names_concurrent_users, an_authenticated_webhook_is_exact, a_clouds_record_is_matched_after_a_restart,
                     a_gap_keeps_authors_and_times, an_unreadable_object_is_a_gap_of_its_own, the_senders_identity_can_only_post]:
            part(cluster)
            print("ok:", part.__name__, flush=True)
