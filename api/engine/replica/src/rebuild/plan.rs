//! Decides from which member a damaged server copies its state, or why it cannot yet.

use crate::damage::RECOVER_FROM_BACKUP;
use crate::health::Health;
use raft::{LAG_MAX, Member, NodeId, how_to_rebuild};
use seams::Peer;

/// What the decision needs to know about the damaged server.
pub(super) struct Situation<'a> {
    pub name: &'a str,
    pub own: Health,
    pub leader: Option<NodeId>,
    /// The free bytes above its disk reserve.
    pub spare_bytes: u64,
    /// The attempts that have failed. Each moves on to the next donor.
    pub failures: usize,
}

/// The donor, or the obstacle and what to do about it.
pub(super) fn choose(
    situation: &Situation,
    others: &[(Member, Option<Health>)],
) -> Result<Peer, String> {
    let Situation { name, own, .. } = situation;
    if own.fenced {
        return Err(format!(
            "it is fenced. To replace it, {}",
            how_to_rebuild(name)
        ));
    }
    let (mut donors, mut unfit) = (Vec::new(), Vec::new());
    for (member, answer) in others {
        match as_donor(answer, own) {
            Ok(health) => donors.push((&member.peer, health)),
            Err(why) => unfit.push(format!("{} {why}", member.peer.name)),
        }
    }
    if donors.is_empty() {
        return Err(no_donor(others, &unfit.join(", ")));
    }
    // A donor reads its whole database twice, and its checkpoint keeps replaced files on its disk.
    donors.sort_by_key(|(peer, health)| (health.low_on_space, Some(peer.id) == situation.leader));
    let (donor, health) = donors[situation.failures % donors.len()];
    check_space(name, health.state_bytes, situation.spare_bytes)?;
    let is_rebuilding = |answer: &Option<Health>| answer.is_some_and(|it| it.rebuilding);
    match others.iter().find(|(_, answer)| is_rebuilding(answer)) {
        Some((other, _)) => Err(format!("{} is rebuilding first", other.peer.name)),
        None => Ok(donor.clone()),
    }
}

/// The copy must fit beside the damaged state, and leave the disk reserve free.
pub(super) fn check_space(name: &str, needed: u64, spare: u64) -> Result<(), String> {
    if needed <= spare {
        return Ok(());
    }
    Err(format!(
        "the copy needs {} MiB of disk space, and only {} MiB are free above the reserve. Free disk space or enlarge the disk, or {}",
        needed.div_ceil(1 << 20),
        spare >> 20,
        how_to_rebuild(name)
    ))
}

fn as_donor(answer: &Option<Health>, own: &Health) -> Result<Health, &'static str> {
    match answer {
        None => Err("does not answer"),
        Some(it) if it.damaged => Err("is damaged"),
        Some(it) if it.fenced => Err("is fenced"),
        Some(it) if it.applied == 0 || own.applied.saturating_sub(it.applied) > LAG_MAX => {
            Err("is behind")
        }
        Some(it) => Ok(*it),
    }
}

fn no_donor(others: &[(Member, Option<Health>)], unfit: &str) -> String {
    if others.is_empty() {
        return format!("it is the only server. To repair it, {RECOVER_FROM_BACKUP}");
    }
    format!(
        "no healthy server can send a copy ({unfit}). Do not remove it. Bring a healthy server back; if there is none, {RECOVER_FROM_BACKUP}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEALTHY: Health = Health {
        damaged: false,
        fenced: false,
        low_on_space: false,
        rebuilding: false,
        applied: 5_000,
        state_bytes: 10 << 20,
    };

    fn health(word: &str) -> Health {
        let mut health = HEALTHY;
        match word {
            "healthy" => {}
            "damaged" => health.damaged = true,
            "fenced" => health.fenced = true,
            "full" => health.low_on_space = true,
            "rebuilding" => (health.damaged, health.rebuilding) = (true, true),
            "behind" => health.applied = 3_000,
            "large" => health.state_bytes = 101 << 20,
            other => panic!("{other}"),
        }
        health
    }

    /// `others` are s2, which leads, and so on. The damaged server has 100 MiB to spare.
    fn decide(own: &str, others: &str, failures: usize) -> String {
        let others = others.split_whitespace().zip(2..).map(|(word, id)| {
            let peer = Peer {
                id,
                name: format!("s{id}"),
                address: String::new(),
            };
            let answer = match word {
                "silent" => None,
                word => Some(health(word)),
            };
            (Member { peer, voter: true }, answer)
        });
        let situation = Situation {
            name: "s1",
            own: health(own),
            leader: Some(2),
            spare_bytes: 100 << 20,
            failures,
        };
        let chosen = choose(&situation, &Vec::from_iter(others));
        chosen.map_or_else(|why| why, |peer| format!("from {}", peer.name))
    }

    #[test]
    fn donor_or_obstacle() {
        for (others, failures, expected) in [
            ("healthy healthy", 0, "from s3"),
            ("healthy healthy", 1, "from s2"),
            ("healthy full", 0, "from s2"),
            ("healthy damaged", 1, "from s2"),
            ("silent healthy", 0, "from s3"),
            ("healthy rebuilding", 0, "s3 is rebuilding first"),
            ("large", 0, "needs 101 MiB of disk space, and only 100 MiB"),
            ("", 0, "only server. To repair it, restore a backup"),
            (
                "damaged silent",
                0,
                "(s2 is damaged, s3 does not answer). Do not remove",
            ),
            (
                "fenced behind",
                0,
                "(s2 is fenced, s3 is behind). Do not remove",
            ),
        ] {
            let decided = decide("damaged", others, failures);
            assert!(decided.contains(expected), "{others}: {decided}");
        }
        assert!(decide("fenced", "healthy", 0).starts_with("it is fenced"));
    }
}
