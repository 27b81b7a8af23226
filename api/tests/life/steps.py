"""The steps of a cluster's life. Each follows a section of the manual, and notes in the record what it has changed."""

import json
import shutil
import time
from collections.abc import Callable
from dataclasses import dataclass

from lab.failure import Failure, require
from lab.waiting import until

from . import drill, expiry, manual
from .cluster import PATIENCE_S, Cluster
from .record import Version

BACKUP = "operate/backup.md"
CERTIFICATES = "security/certificates.md"
INSTALL = "start/install.md"
SECRETS = "security/secrets.md"
SERVERS = "operate/servers.md"
# The leader has applied the retention by then.
PRUNING_INTERVAL_S = 15


def wait_for_certificates(cluster: Cluster) -> None:
    until("the certificates' expiry dates", lambda: expiry.check(cluster), PATIENCE_S)


def expect_refusal(cluster: Cluster, script: str, cause: str) -> None:
    try:
        output = cluster.run(script)
    except Failure as error:
        require(cause in str(error), f"expected a refusal with {cause!r}: {error}")
    else:
        raise Failure(f"{script} succeeded: {output}")


def install(cluster: Cluster) -> None:
    first = cluster.servers[0]
    (start,) = manual.blocks(INSTALL, "1. Start the first server", 1)
    cluster.follow(start)
    until("the join token", (first.data / "server-token").exists, PATIENCE_S)
    for join in manual.blocks(INSTALL, "2. Join the other servers", 2):
        cluster.follow(join, SERVER_TOKEN=(first.data / "server-token").read_text().strip())
    shutil.move(first.data / "pki/recovery.key", cluster.workstation.home)
    record = cluster.record
    record.authorities = record.authorities or expiry.certificates_in((first.data / "pki/ca.crt").read_text())
    cluster.log_in()
    cluster.wait_for_servers()
    cluster.run("""kubectl create namespace shop; kubectl create serviceaccount reader -n shop
        kubectl create role reader -n shop --verb get --resource secrets
        kubectl create rolebinding reader -n shop --role reader --serviceaccount shop:reader""")
    cluster.issue_certificate("alice")
    cluster.issue_token()
    record.valid.append(cluster.credential_in(first.data / "admin.kubeconfig", "admin.kubeconfig"))
    cluster.write("db-password")
    wait_for_certificates(cluster)


def install_given_ca(cluster: Cluster) -> None:
    """`ca.crt` and `ca.key` are in the first server's home."""
    _, put_in_place = manual.blocks(CERTIFICATES, "Start with your own CA", 2)
    cluster.record.authorities = expiry.certificates_in((cluster.servers[0].home / "ca.crt").read_text())
    cluster.follow(put_in_place)
    install(cluster)


def install_own_ca(cluster: Cluster) -> None:
    create, _ = manual.blocks(CERTIFICATES, "Start with your own CA", 2)
    cluster.servers[0].run("openssl req -x509 -newkey rsa:2048 -nodes -days 3650 -subj /CN=root -keyout root.key -out root.crt")
    cluster.follow(create)
    install_given_ca(cluster)


def install_rsa_ca(cluster: Cluster) -> None:
    """A self-signed CA with a key in PKCS #1, as kubeadm writes it."""
    cluster.servers[0].run("openssl genrsa -traditional -out ca.key 2048; openssl req -x509 -key ca.key -days 400 -subj /CN=kubernetes -out ca.crt")
    install_given_ca(cluster)


def replace_server(cluster: Cluster) -> None:
    """Replaces one of the first three servers by a new machine."""
    create_token, join, check = manual.blocks(SERVERS, "Add a server", 3)
    (remove,) = manual.blocks(SERVERS, "Remove a server", 1)
    old = next(it for it in cluster.servers if it in cluster.founders)
    others = [it for it in cluster.servers if it is not old]
    new = cluster.new_machine()
    cast = [old, *others, new]
    cluster.follow(create_token, cast)
    shutil.copy(cluster.workstation.home / "server-token", new.home)
    new.run(cluster.script(join, cast))
    cluster.servers.append(new)
    cluster.wait_for_servers()
    cluster.follow(check, cast)
    cluster.follow(remove, cast)
    exit_status = old.home / "server.exit"
    until(f"{old.name} to exit with status 3", lambda: exit_status.read_text() == "3", PATIENCE_S)
    old.power_off()
    shutil.rmtree(old.data)
    cluster.servers.remove(old)
    cluster.wait_for_servers()


def trust_new_ca(cluster: Cluster) -> None:
    create, trust, _, _ = manual.blocks(CERTIFICATES, "Replace the CA", 4)
    cluster.follow(create)
    cluster.follow(trust)
    cluster.record.authorities += expiry.certificates_in((cluster.workstation.home / "new.crt").read_text())
    wait_for_certificates(cluster)


def sign_with_new_ca(cluster: Cluster) -> None:
    _, _, sign, _ = manual.blocks(CERTIFICATES, "Replace the CA", 4)
    cluster.follow(sign)
    cluster.record.authorities.reverse()
    wait_for_certificates(cluster)
    cluster.issue_certificate("bob")


def drop_old_ca(cluster: Cluster) -> None:
    _, _, _, drop = manual.blocks(CERTIFICATES, "Replace the CA", 4)
    cluster.follow(drop)
    record = cluster.record
    record.withdraw(record.signed_by(record.authorities.pop()))
    wait_for_certificates(cluster)


def replace_admin_key(cluster: Cluster) -> None:
    record = cluster.record
    kubeconfig = cluster.servers[0].data / "admin.kubeconfig"
    record.valid.append(cluster.credential_in(kubeconfig, "admin.kubeconfig"))
    for block in manual.blocks(CERTIFICATES, "Replace the administrator's key", 2):
        cluster.follow(block)
    record.withdraw([it for it in record.valid if it.description == "admin.kubeconfig"])
    record.valid.append(cluster.credential_in(kubeconfig, "the new admin.kubeconfig"))


def rotate_secrets_key(cluster: Cluster) -> None:
    files = [it.data / "pki/secrets.key" for it in cluster.servers]
    old = files[0].read_text().strip()
    for block in manual.blocks(SECRETS, "Rotate the key", 3):
        cluster.follow(block)
    require(all(old not in it.read_text() for it in files), "a server still has the old key of the Secrets")
    (cluster.workstation.home / "old-secrets.key").write_text(old + "\n")
    cluster.wait_until_recoverable(cluster.write("journal").revision)
    expect_refusal(cluster, f"reckon recover --dry-run --backup {cluster.url} --secrets-key-file old-secrets.key", "key")


def replace_recovery_key(cluster: Cluster) -> None:
    replace, check = manual.blocks(BACKUP, "The recovery key", 2)
    cluster.run("cp recovery.key old-recovery.key")
    cluster.follow(replace)
    cluster.wait_until_recoverable()
    cluster.follow(check)
    until("the old key to be retired", lambda: "previous recovery key" not in cluster.run("reckon status"), PATIENCE_S)
    expect_refusal(cluster, f"reckon recover --dry-run --backup {cluster.url} --recovery-key-file old-recovery.key", "wrong recovery key")


def rotate_token_keys(cluster: Cluster) -> None:
    rotate, retire = manual.blocks("security/service-accounts.md", "Signing keys", 2)
    record = cluster.record
    old_tokens = record.signed_by(record.token_signer)
    old_keys = json.loads(cluster.run("reckon token-key list -o json"))["keys"]
    cluster.follow(rotate)
    record.token_generation += 1
    cluster.issue_token()
    for key in old_keys:
        cluster.follow(retire, ID=key["id"])
    record.withdraw(old_tokens)


def shred(cluster: Cluster) -> None:
    (block,) = manual.blocks(SECRETS, "Shred a Secret", 1)
    cluster.write("journal")
    leaked = cluster.write("db-password")
    # The archive has the value and its key before the shred.
    cluster.wait_until_recoverable(leaked.revision)
    changed = cluster.write("db-password")
    cluster.follow(block)
    record = cluster.record
    record.shredded |= {it for it in record.versions if it.secret == "db-password"}
    after = cluster.write("journal")
    # The shred has written the current value again, under a new key.
    record.versions.append(Version(changed.secret, changed.value, after.revision))
    cluster.wait_until_recoverable(after.revision)
    drill.rehearse(cluster, "drill-before-the-shred", full_history=False, at=leaked)


def expire(cluster: Cluster) -> None:
    block, new_base = manual.blocks(BACKUP, "Expire old history", 2)
    earlier = list(cluster.record.versions)
    # The base then follows every version in the record.
    cluster.insist("kubectl create configmap before-the-base -n shop")
    cluster.follow(new_base)
    cluster.wait_until_recoverable(cluster.write("journal").revision)
    oldest = f"reckon recover --dry-run --backup {cluster.url} --recovery-key-file recovery.key --at {earlier[0].revision}"
    cluster.follow(block)
    cluster.run(oldest)
    cluster.follow(block.replacing("--retention 1y", "--retention 0s"))
    cluster.record.expired |= set(earlier)
    expect_refusal(cluster, oldest, "revision")


def add_prunable_history(cluster: Cluster) -> None:
    """The horizon moves by at least 100 revisions, and only over what is archived."""
    items = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"generateName": "filler-"}} for _ in range(120)]
    (cluster.workstation.home / "filler.json").write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    cluster.insist("kubectl create -n shop --validate=false -f filler.json")
    cluster.wait_until_recoverable(cluster.write("journal").revision)


def move_archive(cluster: Cluster) -> None:
    hold, copy, verify, switch, compare, finish = manual.blocks(BACKUP, "Move the archive", 6)
    before = cluster.write("journal")
    add_prunable_history(cluster)
    # The cluster then cannot archive again what the move loses.
    cluster.run("reckon retention set --all 1s")
    until("history to be pruned", lambda: all(it["horizon"] > before.revision for it in cluster.status()["members"]), PATIENCE_S)
    (cluster.folder / "srv/nfs").mkdir()
    cluster.follow(hold)
    cluster.wait_until_recoverable(cluster.write("journal").revision)
    cluster.insist(copy.text)
    # The copy lacks this version, and only the hold keeps it in the cluster.
    cluster.write("journal")
    add_prunable_history(cluster)
    time.sleep(PRUNING_INTERVAL_S)
    cluster.follow(verify)
    cluster.follow(switch)
    cluster.url = "file:///srv/nfs/backups"
    cluster.wait_until_recoverable()
    cluster.follow(compare)
    # A drill would prune by the cluster's retention too.
    cluster.run("reckon retention set --all forever")
    cluster.follow(finish)
    cluster.wait_until_recoverable(cluster.write("journal").revision)
    warnings = cluster.status()["recovery"]["warnings"]
    require(not warnings, f"the status warns after the move: {warnings}")
    require(not (cluster.folder / "srv/backups").exists(), "a server still writes to the old URL")
    drill.rehearse(cluster, "drill-before-the-move", full_history=False, at=before)


@dataclass(frozen=True)
class Step:
    run: Callable[[Cluster], None]
    # The next drill must read every past version.
    changes_history: bool = False


STARTS = {"install": Step(install), "install_own_ca": Step(install_own_ca), "install_rsa_ca": Step(install_rsa_ca)}
# In this order, with any other steps between them.
NEW_CA = {"trust_new_ca": Step(trust_new_ca), "sign_with_new_ca": Step(sign_with_new_ca), "drop_old_ca": Step(drop_old_ca)}
OTHERS = {
    "replace_admin_key": Step(replace_admin_key),
    "rotate_secrets_key": Step(rotate_secrets_key),
    "replace_recovery_key": Step(replace_recovery_key),
    "rotate_token_keys": Step(rotate_token_keys),
    "shred": Step(shred, changes_history=True),
    "expire": Step(expire, changes_history=True),
    "move_archive": Step(move_archive, changes_history=True),
}
STEPS = STARTS | NEW_CA | OTHERS | {"replace_server": Step(replace_server)}
