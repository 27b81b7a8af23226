"""A restore, an undo or a recovery brings a database back while its other pod still serves a client."""

import json

from lab.failure import require
from lab.waiting import until
from outages.application import Json, export

from . import database
from .case import case
from .cluster import SmallCluster
from .database import Database
from .manifests import claim, claim_volume, host_volume


def last_change(cluster: SmallCluster, target: str) -> int:
    history = json.loads(cluster.reckon(f"history {target} -o json"))
    return max(int(it["revision"]) for it in history["items"])


def delete_and_bring_back(cluster: SmallCluster, remedy: str, *storage: Json) -> None:
    """In `remedy`, {deletion} stands for the revision of the Deployment's deletion. `storage` has the claim `data`."""
    client_node, node = cluster.nodes
    cluster.apply(*storage)
    db = Database(cluster, database.deployment(node, claim_volume("data")), client_node)
    old_pod = cluster.wait_for_pod(database.NAME)

    cluster.kubectl(f"delete deployment {database.NAME}")
    deletion = last_change(cluster, f"deployment/{database.NAME}")
    until("the old pod to terminate", lambda: "deletionTimestamp" in cluster.pods(database.NAME)[0]["metadata"])
    require(database.servers_on(node) == 1, "the old server has stopped before the remedy, so this run shows nothing")
    print(cluster.run_once(remedy.format(deletion=deletion)))

    cluster.wait_for_pod(database.NAME, other_than=old_pod)
    db.expect_back_and_whole()


@case
def restore_waits_for_the_deleted_database(cluster: SmallCluster) -> None:
    delete_and_bring_back(cluster, f"reckon restore deployment/{database.NAME} --before {{deletion}} --yes", claim("data"))


@case
def undo_waits_for_the_deleted_database(cluster: SmallCluster) -> None:
    delete_and_bring_back(cluster, "reckon undo {deletion} --yes", claim("data"))


@case
def restore_waits_under_a_shared_claim(cluster: SmallCluster) -> None:
    """The only replica has a ReadWriteMany claim, as is usual on NFS."""
    mode = "ReadWriteMany"
    storage = export(cluster.folder, mode), claim("data", mode, storageClassName="export")
    delete_and_bring_back(cluster, f"reckon restore deployment/{database.NAME} --before {{deletion}} --yes", *storage)


@case
def undo_takes_back_recreate(cluster: SmallCluster) -> None:
    """One release brings the strategy Recreate and a wrong template. Its undo takes back both."""
    client_node, node = cluster.nodes
    target = f"deployment/{database.NAME}"
    manifest = database.deployment(node, claim_volume("data"))
    del manifest["spec"]["strategy"]
    cluster.apply(claim("data"))
    db = Database(cluster, manifest, client_node)
    first_pod = cluster.wait_for_pod(database.NAME)

    moment = cluster.revision()
    cluster.patch(target, {"spec": {"strategy": {"type": "Recreate", "rollingUpdate": None}, "template": {"spec": {"hostname": "wrong"}}}})
    wrong_pod = cluster.wait_for_pod(database.NAME, other_than=first_pod)
    db.clients.wait_until_served()
    print(cluster.run_once(f"reckon undo {target} --since {moment + 1} --yes"))

    pod = cluster.wait_for_pod(database.NAME, other_than=wrong_pod)
    require("hostname" not in pod["spec"], "the template is not back")
    strategy = json.loads(cluster.kubectl(f"get {target} -o json"))["spec"]["strategy"]["type"]
    require(strategy == "RollingUpdate", f"the strategy is {strategy}")
    db.expect_back_and_whole()


@case
def recovery_waits_for_the_database_on_a_host_path(cluster: SmallCluster) -> None:
    """The pod was replaced after the moment. It shares neither a name nor a claim with the recovered one."""
    client_node, node = cluster.nodes
    db = Database(cluster, database.deployment(node, host_volume(cluster.folder / "export")), client_node)
    first_pod = cluster.wait_for_pod(database.NAME)
    moment = cluster.revision()

    cluster.kubectl(f"rollout restart deployment/{database.NAME}")
    # Only saves time.
    cluster.kubectl(f"delete pod {first_pod['metadata']['name']} --grace-period=1 --wait=false")
    newer_pod = cluster.wait_for_pod(database.NAME, other_than=first_pod)
    db.clients.wait_until_served()
    [newer_server] = database.postmasters(node)

    cluster.lose_server()
    cluster.recover_server(f"--at={moment}")
    until("the newer server's end", lambda: newer_server not in database.postmasters(node))
    cluster.wait_for_pod(database.NAME, other_than=newer_pod)
    db.expect_back_and_whole()
