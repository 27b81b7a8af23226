//! The parameters of a run, and how a seed draws them.

use crate::fakes::SimRng;
use crate::faults::profile::FaultProfile;
use crate::injected_bugs::InjectedBug;
use archive::Policy;
use std::fmt;

/// The seed's random stream for these draws.
const STREAM: u64 = 11;
const ARCHIVE_STREAM: u64 = 19;
const AGENTS_STREAM: u64 = 30;
/// (servers at the start, the range of the membership workload)
const CLUSTERS: [(usize, Option<(usize, usize)>); 8] = [
    (1, None),
    (1, Some((1, 3))),
    (2, Some((2, 4))),
    (3, None),
    (3, Some((3, 4))),
    (3, Some((3, 5))),
    (4, Some((3, 5))),
    (5, None),
];
/// The workloads need three nodes.
const NODES: (u64, u64) = (3, 7);
const CLIENTS: (u64, u64) = (4, 10);
const RETAINED_REVISIONS: (u64, u64) = (500, 1_200);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    pub seed: u64,
    /// Each step is one second of virtual time in which faults may be injected.
    pub steps: u64,
    pub servers: usize,
    pub nodes: u32,
    pub clients: u64,
    /// The minimum and maximum pause between a client's requests.
    pub pause_ms: (u64, u64),
    pub bug: Option<InjectedBug>,
    /// All servers start with the previous release, and are upgraded one by one.
    pub starts_on_previous_release: bool,
    /// The servers' `--history-retention`; `None` retains all.
    pub retained_revisions: Option<u64>,
    /// An operator replaces the retention policy from time to time.
    pub changes_policy: bool,
    /// An operator restores a namespace from time to time.
    pub restores: bool,
    /// That operator also holds history.
    pub holds: bool,
    /// One informer uses a label selector.
    pub selects: bool,
    /// Two candidates compete for a Lease.
    pub leases: bool,
    /// A user defines a custom resource, writes its objects, and deletes the definition again.
    pub custom_resources: bool,
    /// The servers have an archive, and an operator rolls disks back, clones machines, slows the archive and starts old servers.
    pub mistakes: bool,
    /// Whether that operator damages the archive. Old moments may then be lost for good.
    pub damages_archive: bool,
    pub archive_policy: Policy,
    /// The membership workload always removes the oldest server, and so replaces every one.
    pub replaces_servers: bool,
    /// The minimum and maximum cluster size for the membership workload; `None` disables it.
    pub sizes: Option<(usize, usize)>,
    pub faults: FaultProfile,
}

impl Options {
    /// Ten virtual minutes, plus a margin so that nearly every run completes 300 writes.
    pub const STEPS: u64 = 760;
    /// With four clients, about 500 writes in ten minutes. More seeds find bugs sooner than more writes per seed do.
    pub const PAUSE_MS: (u64, u64) = (400, 4_500);

    /// Draws the cluster, the workloads, the retention and the faults from the seed.
    pub fn new(seed: u64) -> Self {
        let rng = SimRng::new(seed, STREAM);
        let (servers, sizes) = rng.one_of(&CLUSTERS);
        let clients = rng.between(CLIENTS.0, CLIENTS.1);
        let has_spare_server = sizes.map_or(servers, |(min, _)| min) >= 3;
        let faults = FaultProfile {
            agents_ppm: SimRng::new(seed, AGENTS_STREAM).one_of(&[0, 8_000, 20_000]),
            ..FaultProfile::draw(&rng, has_spare_server)
        };
        let (retained_revisions, changes_policy) = match rng.below(4) {
            0 => (None, false),
            1 => (
                Some(rng.between(RETAINED_REVISIONS.0, RETAINED_REVISIONS.1)),
                false,
            ),
            _ => (None, true),
        };
        let archive_rng = SimRng::new(seed, ARCHIVE_STREAM);
        let archive_policy = Policy {
            retention_s: archive_rng.one_of(&[None, Some(0), Some(60), Some(240)]),
            base_bytes: archive_rng.one_of(&[1, 1, 256 << 10, Policy::default().base_bytes]),
            list_s: archive_rng.one_of(&[1, 2, 20, Policy::default().list_s]),
        };
        // The request rate does not depend on the number of clients.
        let pause_ms = |of_four: u64| of_four * clients / 4;
        Self {
            servers,
            sizes,
            nodes: rng.between(NODES.0, NODES.1) as u32,
            clients,
            pause_ms: (pause_ms(Self::PAUSE_MS.0), pause_ms(Self::PAUSE_MS.1)),
            starts_on_previous_release: rng.below(4) == 0,
            retained_revisions,
            changes_policy,
            // A hold stops all pruning while it lasts.
            holds: retained_revisions.is_some() || (changes_policy && rng.below(3) == 0),
            leases: changes_policy || rng.below(3) == 0,
            custom_resources: rng.below(2) == 0,
            mistakes: rng.below(2) == 0,
            damages_archive: archive_rng.below(2) == 0,
            archive_policy,
            selects: true,
            replaces_servers: sizes.is_some() && archive_rng.below(2) == 0,
            faults,
            ..Self::fixed(seed)
        }
    }

    /// One cluster and one fault profile for all seeds, so that a new draw does not change what a pinned seed tests. Every third seed
    /// includes an upgrade, and every fourth prunes history.
    pub fn fixed(seed: u64) -> Self {
        let prunes = seed.is_multiple_of(4);
        Self {
            seed,
            steps: Self::STEPS,
            servers: 3,
            nodes: 4,
            clients: 4,
            pause_ms: Self::PAUSE_MS,
            bug: None,
            starts_on_previous_release: seed.is_multiple_of(3),
            retained_revisions: prunes.then_some(RETAINED_REVISIONS.0),
            changes_policy: false,
            restores: true,
            holds: prunes,
            selects: false,
            leases: false,
            custom_resources: false,
            mistakes: false,
            damages_archive: false,
            archive_policy: Policy::default(),
            replaces_servers: false,
            sizes: Some((3, 5)),
            faults: FaultProfile::FIXED,
        }
    }

    /// [`Self::fixed`] with an injected bug, and without the workloads whose checks the bug would fail by accident.
    pub fn with_bug(seed: u64, bug: InjectedBug) -> Self {
        let fixed = Self::fixed(seed);
        let restores = bug.needs_restore_workload();
        let prunes = restores || bug == InjectedBug::EagerPrune;
        let renews = bug == InjectedBug::DisguisedHolderChange;
        Self {
            bug: Some(bug),
            retained_revisions: fixed.retained_revisions.filter(|_| prunes),
            restores,
            holds: fixed.holds && restores,
            changes_policy: renews,
            leases: renews,
            mistakes: bug == InjectedBug::EarlyExpiry,
            archive_policy: Policy {
                retention_s: Some(240),
                base_bytes: 1,
                list_s: 2,
            },
            sizes: None,
            ..fixed
        }
    }
}

/// What the seed has drawn, for the line that `reckon simulate` prints.
impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} servers", self.servers)?;
        if let Some((min, max)) = self.sizes {
            write!(f, " (then {min} to {max})")?;
        }
        write!(f, ", {} nodes, {} clients", self.nodes, self.clients)?;
        if let Some(revisions) = self.retained_revisions {
            write!(f, ", {revisions} revisions retained")?;
        }
        for (is_on, feature) in [
            (self.starts_on_previous_release, "an upgrade"),
            (self.changes_policy, "retention policies"),
            (self.holds, "holds"),
            (self.leases, "Leases"),
            (self.mistakes, "operators' mistakes"),
            (self.mistakes && self.damages_archive, "archive damage"),
            (self.replaces_servers, "replaced servers"),
            (self.custom_resources, "custom resources"),
            (self.faults.one_way_ppm > 0, "one-way partitions"),
            (self.faults.common_ppm > 0, "common faults"),
            (self.faults.agents_ppm > 0, "agents' faults"),
        ] {
            if is_on {
                write!(f, ", {feature}")?;
            }
        }
        if let Some(retention_s) = self.archive_policy.retention_s.filter(|_| self.mistakes) {
            write!(f, ", {retention_s} s archived")?;
        }
        write!(f, ", faults at {} %", self.faults.frequency_percent)?;
        match self.faults.lasting {
            Some((fault, from_s)) => write!(f, ", {} from {from_s} s on", fault.name()),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::lasting::LastingFault;
    use std::collections::BTreeSet;

    fn distinct<T: Ord>(of: impl Fn(Options) -> T) -> usize {
        BTreeSet::from_iter((1..101).map(Options::new).map(of)).len()
    }

    /// These are the seeds of `make verify`.
    #[test]
    fn a_hundred_seeds_draw_every_choice() {
        assert_eq!(distinct(|it| (it.servers, it.sizes)), CLUSTERS.len());
        assert_eq!(distinct(|it| it.nodes), 5);
        assert_eq!(distinct(|it| it.faults.frequency_percent), 3);
        assert!(distinct(|it| it.faults.weights) > 50);
        let lasting = |it: Options| it.faults.lasting.map(|(fault, _)| fault.name());
        assert_eq!(distinct(lasting), LastingFault::ALL.len() + 1);
        let retention =
            |it: Options| (it.retained_revisions.is_some(), it.changes_policy, it.holds);
        assert_eq!(distinct(retention), 4);
        let switches = |it: Options| {
            let (one_way, common) = (it.faults.one_way_ppm > 0, it.faults.common_ppm > 0);
            (one_way, common, it.custom_resources, it.changes_policy)
        };
        assert_eq!(distinct(switches), 16);
        assert_eq!(
            distinct(|it| (it.mistakes, it.archive_policy.retention_s, it.holds)),
            16
        );
        assert_eq!(
            distinct(|it| (it.mistakes, it.archive_policy.base_bytes)),
            6
        );
        assert_eq!(
            distinct(|it| (it.mistakes, it.damages_archive, it.replaces_servers)),
            8
        );
    }

    #[test]
    fn a_lasting_fault_leaves_a_majority() {
        for options in (1..1_000).map(Options::new) {
            let fewest = options.sizes.map_or(options.servers, |(min, _)| min);
            if let Some((fault, _)) = options.faults.lasting {
                assert!(fewest >= 3 || fault.is_common(), "{options}");
            }
        }
    }
}
