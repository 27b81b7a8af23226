//! A server reads the archive back, and the leader mends what it finds.

use std::time::Duration;

use archive::opener::Opener;
use archive::reports::Proof;
use archive::{Archive, Chains, Moment, Policy, status};
use eventstore_disk::backup::Continue;
use object_store::ObjectStoreExt;
use serde_json::json;
use tokio::task::JoinSet;

use crate::harness::{Server, cluster, lead, server};

const INTERVAL: Duration = Duration::from_millis(50);

fn start(tasks: &mut JoinSet<()>, server: &Server, archive: &Archive) {
    let opener = Opener::fixed(archive.clone());
    tasks.spawn(super::archiver(
        server,
        opener,
        Policy::default(),
        INTERVAL / 5,
    ));
}

async fn wait_for(server: &Server, holds: impl Fn(&Result<Proof, String>) -> bool) {
    let verdict = || {
        status(server.replica(), server.archiving())
            .unwrap_or_default()
            .proof()
    };
    for _ in 0..2_000 {
        if holds(&verdict()) {
            return;
        }
        tokio::time::sleep(INTERVAL / 5).await;
    }
    panic!("{:?}", verdict());
}

async fn write(server: &Server) -> u64 {
    let map = json!({"metadata": {"generateName": "map-"}});
    assert_eq!(
        server
            .json("POST", "/api/v1/namespaces/default/configmaps", map)
            .await
            .0,
        201
    );
    server.replica().view().revision
}

async fn write_and_prove(server: &Server) {
    let revision = write(server).await;
    wait_for(server, |it| {
        it.as_ref().is_ok_and(|proof| proof.revision >= revision)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_proves_and_a_server_with_another_archive_is_named() {
    let (servers, archive, mut tasks) = (cluster(3).await, Archive::in_memory(), JoinSet::new());
    servers[..2]
        .iter()
        .for_each(|it| start(&mut tasks, it, &archive));
    for (leader, prover) in [(0, 1), (1, 0)] {
        lead(&servers, leader).await;
        write_and_prove(&servers[leader]).await;
        wait_for(&servers[leader], |it| {
            it.as_ref().is_ok_and(|proof| {
                proof.server == servers[prover].replica().name() && proof.folded.is_some()
            })
        })
        .await;
    }
    start(&mut tasks, &servers[2], &Archive::in_memory());
    let expected = format!("is not the same place on {}", servers[2].replica().name());
    wait_for(&servers[1], |it| {
        it.as_ref().is_err_and(|why| why.contains(&expected))
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_flipped_bit_in_a_file_that_was_read_ends_the_proof_until_it_is_repaired() {
    let (server, archive, mut tasks) = (server().await, Archive::in_memory(), JoinSet::new());
    start(&mut tasks, &server, &archive);
    for _ in 0..3 {
        write_and_prove(&server).await;
    }
    let cluster = server.replica().view().cluster;
    let file = archive
        .contents(cluster)
        .await
        .unwrap()
        .into_files()
        .remove(1);
    let mut bytes = archive.read(&file).await.unwrap().to_vec();
    bytes[file.bytes as usize - 40] ^= 1;
    archive.store.put(&file.name, bytes.into()).await.unwrap();
    wait_for(&server, |it| {
        it.as_ref()
            .is_err_and(|why| why.contains("checksum mismatch"))
    })
    .await;
    write_and_prove(&server).await;
    let chains = Chains::of(&archive, cluster).await.unwrap();
    assert!(
        chains
            .holding(Moment::End)
            .unwrap()
            .files()
            .all(|it| *it != file)
    );
}

/// No digest covers a base's objects, so only the fold finds that.
#[tokio::test(start_paused = true)]
async fn a_base_with_other_objects_and_a_valid_checksum_is_passed_by_a_new_one() {
    let (server, archive, mut tasks) = (server().await, Archive::in_memory(), JoinSet::new());
    let map = "/api/v1/namespaces/default/configmaps/same";
    let mut pages = Vec::new();
    for (method, path) in [("POST", map.trim_end_matches("/same")), ("PUT", map)] {
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert!(
            server
                .json(
                    method,
                    path,
                    json!({"metadata": {"name": "same"}, "data": {"by": method}})
                )
                .await
                .0
                < 300
        );
        let at = Continue::at(server.replica().view().revision);
        pages.push(
            server
                .replica()
                .store()
                .base_page(Some(at))
                .unwrap()
                .unwrap()
                .1,
        );
    }
    let items_at = |page: &[u8]| {
        let line = "reckon base 2\n".len();
        line + 4 + u32::from_be_bytes(page[line..line + 4].try_into().unwrap()) as usize
    };
    let mut forged = [
        &pages[1][..items_at(&pages[1])],
        &pages[0][items_at(&pages[0])..pages[0].len() - 32],
    ]
    .concat();
    forged.extend(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &forged).as_ref());
    let view = server.replica().view();
    archive
        .store
        .put(
            &format!("{}/base/{:020}-000000", view.cluster, view.revision).into(),
            forged.into(),
        )
        .await
        .unwrap();

    start(&mut tasks, &server, &archive);
    wait_for(&server, |it| {
        it.as_ref()
            .is_err_and(|why| why.contains("differs from the cluster in configmaps"))
    })
    .await;
    write_and_prove(&server).await;
    assert_eq!(archive.contents(view.cluster).await.unwrap().bases.len(), 2);
}
