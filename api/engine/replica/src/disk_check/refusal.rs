//! Decides from the voters' disk space which writes the leader rejects.
//!
//! In both functions, `own` is the leader's usage and `others` that of the other voters, with `None` for one that does not answer.

use crate::disk_space::{DiskUsage, Limit, Refusal};

/// Whether only pruning and membership may go on: the leader is below its floor, or a majority needs a voter that is.
///
/// Equal disks fill together. So once no majority is above the reserve, the first voter to reach its floor stops the writes, because a
/// follower that lags would never get the entry that prunes. One without any free space is lost to the cluster already, and does not count.
pub(super) fn is_at_floor(own: Option<&DiskUsage>, others: &[Option<DiskUsage>]) -> bool {
    let known = || others.iter().flatten();
    let majority_is_above = |is_below: fn(&DiskUsage) -> bool| {
        let leader = usize::from(!own.is_some_and(is_below));
        2 * (leader + known().filter(|other| !is_below(other)).count()) > others.len() + 1
    };
    let stops_writes = |full: &DiskUsage| match full.free {
        0 => !majority_is_above(DiskUsage::is_below_floor),
        _ => !majority_is_above(DiskUsage::is_below_reserve),
    };
    own.is_some_and(DiskUsage::is_below_floor)
        || known().any(|other| other.is_below_floor() && stops_writes(other))
}

/// The limit that the cluster has reached, if any. Users need the leader and a majority above the reserve. A voter that does not answer
/// counts as having space, because availability is Raft's concern, unless a majority then needs a voter that is below its floor.
pub(super) fn refusal(own: Option<&DiskUsage>, others: &[Option<DiskUsage>]) -> Option<Refusal> {
    let leader = own.filter(|own| own.is_below_reserve());
    let followers = others.iter().flatten();
    let followers = followers.filter(|other| other.is_below_reserve());
    let short: Vec<_> = leader.into_iter().chain(followers).collect();
    let listed = Vec::from_iter(short.iter().map(ToString::to_string)).join("; ");
    let (voters, at_floor) = (others.len() + 1, is_at_floor(own, others));
    let with_space = voters - short.len();
    let cause = if 2 * with_space <= voters {
        format!("only {with_space} of {voters} servers have enough space: {listed}")
    } else if let Some(leader) = leader {
        format!("{leader}, and it is the leader")
    } else if at_floor {
        let unreachable = others.iter().filter(|other| other.is_none()).count();
        format!(
            "{listed}, and is needed for a majority because {unreachable} of {voters} servers are unreachable"
        )
    } else {
        return None;
    };
    let (limit, writes) = if at_floor {
        (
            Limit::Floor,
            "any writes, including those of Leases, controllers and agents",
        )
    } else {
        (Limit::Reserve, "user writes")
    };
    let why = format!(
        "not enough disk space for {writes}: {cause}. Reads still work. Free disk space, or keep less history \
         (reckon retention set); deleting objects frees no space, because history keeps them"
    );
    Some(Refusal {
        limit,
        why: why.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::DiskReserve;
    use seams::DiskCapacity;

    /// Takes the free MiB of the leader and the others. Each has 1 GiB, a reserve of 51.2 MiB and a floor of 12.8 MiB.
    fn decide(leader: u64, others: &[Option<u64>]) -> Option<Refusal> {
        let usage = |number: u32, free: u64| {
            let space = DiskCapacity {
                total: 1 << 30,
                free: free << 20,
            };
            DiskUsage::new(&format!("server-{number}"), space, DiskReserve::Percent(5))
        };
        let others = others.iter().zip(2..);
        let others = others.map(|(free, number)| Some(usage(number, (*free)?)));
        refusal(Some(&usage(1, leader)), &Vec::from_iter(others))
    }

    #[test]
    fn user_writes_need_space_on_the_leader_and_a_majority() {
        // `expected` is a part of the refusal, or "" if writes are accepted.
        let check = |leader: u64, others: &[Option<u64>], expected: &str| match (
            decide(leader, others),
            expected,
        ) {
            (None, "") => {}
            (Some(Refusal { why, .. }), part) if !part.is_empty() => {
                assert!(why.contains(part), "{why}");
            }
            (refusal, _) => panic!("{leader} {others:?}: {refusal:?}"),
        };
        let leads = "server-1 has 50.0 MiB free of 1.0 GiB, below its reserve of 51.2 MiB, and it is the leader";
        check(100, &[], "");
        check(50, &[], "only 0 of 1 servers have enough space");
        check(52, &[Some(52), Some(52)], "");
        check(50, &[Some(100), Some(100)], leads);
        check(100, &[Some(50), Some(100)], "");
        check(100, &[None, None], "");
        check(100, &[None, Some(50)], "");
        check(100, &[None, Some(12), Some(100), Some(100)], "");
        check(
            100,
            &[None, Some(12)],
            "server-3 has 12.0 MiB free of 1.0 GiB, below its reserve of 51.2 MiB, and is needed for a majority because 1 of 3 servers are unreachable",
        );
        check(
            100,
            &[Some(50), Some(0)],
            "only 1 of 3 servers have enough space: server-2 has 50.0 MiB free of 1.0 GiB, below its reserve of 51.2 MiB; server-3 has 0 B free",
        );
        check(
            50,
            &[Some(50), Some(100)],
            "only 1 of 3 servers have enough space: server-1 has",
        );
        check(
            50,
            &[Some(50), Some(9), Some(100), Some(100), Some(100)],
            "only 3 of 6",
        );
        check(100, &[Some(50), Some(9), Some(100), Some(100)], "");
    }

    #[test]
    fn the_floor_is_reached_when_a_full_server_would_have_to_append() {
        let (reserve, floor) = (Some(Limit::Reserve), Some(Limit::Floor));
        for (leader, others, expected) in [
            (13, &[][..], reserve),
            (12, &[], floor),
            (12, &[Some(100), Some(100)], floor),
            (100, &[Some(12), Some(100)], None),
            (100, &[Some(12), None], floor),
            (100, &[Some(0), None], floor),
            (20, &[Some(20), Some(20)], reserve),
            (20, &[Some(12), Some(20)], floor),
            (20, &[Some(0), Some(20)], reserve),
            (20, &[Some(0), Some(0)], floor),
        ] {
            let limit = decide(leader, others).map(|refusal| refusal.limit);
            assert_eq!(limit, expected, "{leader} {others:?}");
        }
    }
}
