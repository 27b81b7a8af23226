//! With default retention, a cluster takes writes of several times its disks' size, and the archive keeps what the servers prune.

use serde_json::json;

use super::MAPS;
use super::small_cluster::{SmallCluster, create, noise, patch, revision_of};
use crate::harness::wait;

const DISK_MIB: u64 = 512;
/// Counts the random bytes before their encoding, so that no compression can make the writes smaller.
const TOTAL_BYTES: usize = 5 * ((DISK_MIB as usize) << 20);
const WRITE_BYTES: usize = 256 << 10;
const OBJECTS: usize = 16;
/// After this many writes, the writer waits until every disk has this much above its reserve. The archive and pruning must provide that.
const BURST_WRITES: usize = 32;
const SPARE_BYTES: f64 = (80 << 20) as f64;

#[test]
#[ignore = "long"]
fn full_disks_take_five_times_their_size_and_the_archive_keeps_the_past() {
    let archive = tempfile::tempdir().unwrap();
    let url = format!("file://{}", archive.path().display());
    let mut small = SmallCluster::start(3, DISK_MIB, &format!("--disk-reserve 5% --archive {url}"));
    small.reckon("retention set --namespace-budget off");
    let apis = small.apis();
    create(&apis[0], MAPS, "early");
    let colours = ["red", "green"].map(|colour| {
        let coloured = json!({"data": {"colour": colour}});
        revision_of(&patch(&apis[0], &format!("{MAPS}/early"), &coloured))
    });
    (0..OBJECTS).for_each(|number| create(&apis[0], MAPS, &format!("large-{number}")));

    for number in 0..TOTAL_BYTES / WRITE_BYTES {
        let api = &apis[number % apis.len()];
        let path = format!("{MAPS}/large-{}", number % OBJECTS);
        let answer = patch(api, &path, &json!({"data": {"v": noise(WRITE_BYTES)}}));
        assert_eq!(answer.code, 200, "write {number}: {answer:?}");
        if number % BURST_WRITES > 0 {
            continue;
        }
        // A current version in every blob file, which must not keep the file alive.
        let name = format!("lasting-{number}");
        create(api, MAPS, &name);
        let lasting = json!({"data": {"v": noise(2_000)}});
        assert_eq!(patch(api, &format!("{MAPS}/{name}"), &lasting).code, 200);
        for api in &apis {
            wait::until("the archive and pruning to keep up", 180, || {
                let free = api.metric("reckon_disk_free_bytes");
                let spare = free - api.metric("reckon_disk_reserve_bytes");
                (spare >= SPARE_BYTES).then_some(()).ok_or((number, spare))
            });
        }
    }

    small.cluster.wait_until_level();
    small.reckon("verify");
    let [red, green] = colours;
    assert_eq!(apis[0].get(&format!("/at/{red}{MAPS}/early")).code, 410);
    let line = format!("diff cm/early --since {red} --until {green} --backup {url}");
    let diff = small.cluster.reckon(&Vec::from_iter(line.split(' ')));
    let said = crate::harness::cluster::said_by(&diff);
    assert!(
        said.contains("colour: red") && said.contains("colour: green"),
        "{said}"
    );
    small.cluster.stop();
}
