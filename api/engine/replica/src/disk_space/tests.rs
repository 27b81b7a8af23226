//! Which proposals stop at which limit, and when the ballast goes.

use super::*;
use eventstore::{Cause, Change, Horizons, Intent, Key, Mutation, ProposalId, Salt};
use raft_storage::FileDirectory;

fn user(groups: &[&str]) -> Actor {
    Actor::User {
        user: "anna".into(),
        groups: groups.iter().map(|group| (*group).into()).collect(),
        impersonator: None,
        client: "".into(),
        address: "".into(),
    }
}

fn objects(resources: &[&str]) -> Command {
    let change = |resource: &&str| Change {
        key: Key::new(*resource, "default", "it"),
        what: Mutation::Remove,
    };
    Command::Objects(resources.iter().map(change).collect())
}

fn proposal(actor: Actor, command: Command) -> Proposal {
    Proposal {
        id: ProposalId {
            uuid: uuid::Uuid::nil(),
            attempt: 0,
        },
        actor,
        cause: Cause::default(),
        intent: Intent::Update,
        first_sent: 0,
        salt: Salt([0; 16]),
        expectations: Vec::new(),
        command,
    }
}

#[test]
fn users_stop_at_the_reserve_and_all_but_pruning_and_membership_at_the_floor() {
    let (reserve, floor) = (Some(Limit::Reserve), Some(Limit::Floor));
    let server = || Actor::Server { name: "a".into() };
    let controller = || Actor::Reconciler {
        name: "a".into(),
        term: 1,
    };
    let hold = Command::Hold {
        name: "a".into(),
        revision: 1,
    };
    let session = Command::OpenSession {
        node: "a".into(),
        server: "a".into(),
    };
    for (actor, command, expected) in [
        (user(&["system:masters"]), objects(&["pods"]), reserve),
        (user(&[]), objects(&[LEASES, "pods"]), reserve),
        (user(&[]), objects(&[keys::KEY_VALUES]), reserve),
        (user(&[]), hold, reserve),
        (user(&[]), objects(&[LEASES]), floor),
        (user(&["system:nodes"]), objects(&["nodes"]), floor),
        (server(), objects(&["pods"]), floor),
        (server(), session, floor),
        (controller(), objects(&["~reconcilers"]), floor),
        (server(), objects(&[keys::REVOCATIONS]), None),
        (server(), objects(&[]), None),
        (server(), Command::Prune(Horizons::default()), None),
        (server(), Command::ExpireRenewals { before: 1 }, None),
        (user(&[]), objects(&[keys::MEMBERS]), None),
        (
            user(&[]),
            Command::SetRetention {
                expected: None,
                policy: Default::default(),
            },
            None,
        ),
        (user(&[]), Command::Release { name: "a".into() }, None),
    ] {
        let proposal = proposal(actor, command);
        assert_eq!(stops_at(&proposal), expected, "{proposal:?}");
    }
}

#[test]
fn a_burst_between_two_measurements_stops_at_the_floor() {
    let folder = tempfile::tempdir().unwrap();
    let directory = Arc::new(FileDirectory::open(folder.path()).unwrap());
    let monitor = DiskMonitor::new("a", DiskReserve::Bytes(0), directory);
    let write = proposal(user(&[]), objects(&[LEASES]));
    let prune = proposal(user(&[]), Command::Prune(Horizons::default()));
    monitor.measured().allowance = 1_500;
    let taken = [&write, &write, &write, &prune].map(|proposal| monitor.take_space(proposal));
    assert_eq!(taken, [true, true, false, true]);
    monitor.measure();
    assert!(monitor.take_space(&write));
}

#[test]
fn ballast_goes_at_the_floor_and_returns_with_a_margin() {
    // In MiB: the disk, its reserve and free space, the ballast's size, and its next size.
    for (total, reserve, free, held, next) in [
        (100_000, 5_000, 90_000, 0, Some(128)),
        (100_000, 5_000, 1_250, 128, None),
        (100_000, 5_000, 1_249, 128, Some(0)),
        (100_000, 5_000, 1_313, 0, None),
        (100_000, 5_000, 1_314, 0, Some(128)),
        (512, 25, 400, 0, Some(32)),
        (512, 25, 31, 32, Some(0)),
        (512, 0, 400, 0, None),
        (512, 0, 400, 32, Some(0)),
    ] {
        let space = DiskCapacity {
            total: total << 20,
            free: free << 20,
        };
        let usage = DiskUsage::new("a", space, DiskReserve::Bytes(reserve << 20));
        let found = usage.next_ballast(held << 20).map(|bytes| bytes >> 20);
        assert_eq!(found, next, "{usage:?} {held}");
    }
}
