//! Reads that fail for a while do not make pruning remove the base of a delta that it retains, nor bring a deleted object back.

use crate::fakes::{DiskFaults, SimDisks, SimRng};
use crate::objects::{config_map, key};
use eventstore::{
    Actor, Body, Cause, Change, Command, Entry, Horizons, Intent, Mutation, Position, Proposal,
    ProposalId, Salt, Time, VERSION_RETENTION,
};
use eventstore_disk::{Store, StoreConfig};
use uuid::Uuid;

const OBJECTS: u64 = 40;
const VERSIONS: u64 = 5;

fn apply(store: &Store, command: Command) {
    let index = store.position().index + 1;
    let proposal = Proposal {
        id: ProposalId {
            uuid: Uuid::from_u128(index.into()),
            attempt: 1,
        },
        actor: Actor::Server {
            name: "server-1".into(),
        },
        cause: Cause::default(),
        intent: Intent::Update,
        first_sent: 0,
        salt: Salt([1; 16]),
        expectations: Vec::new(),
        command,
    };
    let entry = Entry {
        clock: Time::from_ms(1),
        proposals: vec![proposal],
    };
    let position = Position { term: 1, index };
    store.apply(vec![(position, Some(entry))], b"").unwrap();
}

fn packed_store() -> (SimDisks, Store) {
    let disks = SimDisks::new(SimRng::new(1, 1));
    let store = Store::open(disks.directory(), "state", StoreConfig::default()).unwrap();
    let (cluster, level) = (Uuid::from_u128(1), VERSION_RETENTION);
    apply(&store, Command::Bootstrap { cluster, level });
    for number in 0..OBJECTS * VERSIONS {
        let name = format!("map-{}", number % OBJECTS);
        let object = config_map(&name, &format!("{number} {}", "text ".repeat(200)));
        let what = Mutation::Put {
            body: Body::cut(&object).unwrap(),
            delete_grace_s: None,
        };
        let key = key(&name);
        apply(&store, Command::Objects(vec![Change { key, what }]));
    }
    assert!(store.pack(1_000).unwrap().versions > OBJECTS);
    (disks, store)
}

fn prune_with_failing_reads(disks: &SimDisks, store: &Store, horizon: u64) {
    let horizons = Horizons {
        all: horizon,
        resources: Vec::new(),
    };
    apply(store, Command::Prune(horizons));

    disks.set_faults(DiskFaults {
        corrupt_read_rate: 100_000,
        ..DiskFaults::default()
    });
    let finished = (0..10_000).any(|_| store.prune(16).is_ok_and(|pruned| pruned.events == 0));
    assert!(finished && store.horizon() == horizon);
    disks.set_faults(DiskFaults::default());
}

#[test]
fn pruning_keeps_the_base_of_a_version_that_it_fails_to_read() {
    let (disks, store) = packed_store();
    prune_with_failing_reads(&disks, &store, 3 * OBJECTS);
    store.verify(1..=store.view().revision, |_| ()).unwrap();
}

#[test]
fn deleted_object_stays_deleted_after_a_pruning_with_failed_reads() {
    let (disks, store) = packed_store();
    let keys = Vec::from_iter((0..OBJECTS).map(|number| key(&format!("map-{number}"))));
    for key in keys.clone() {
        let what = Mutation::Remove;
        apply(&store, Command::Objects(vec![Change { key, what }]));
    }
    let end = store.view().revision;
    prune_with_failing_reads(&disks, &store, end);
    for key in &keys {
        assert_eq!(store.object_at(key, end).unwrap(), None);
    }
}
