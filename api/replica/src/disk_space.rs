//! Room on the disks: users' writes stop while there is still enough for everything else.
//!
//! A log that can't be written any more stops its server, and a majority of such servers stops the cluster, with nobody able to delete
//! anything. So each server keeps a reserve (`--disk-reserve`): while the leader is below its own, or so many members are that those
//! with room are no majority, the leader takes no more writes of users, and says who has how much. Which server took the request does
//! not count, for it stores no more than any other. Deletions are refused with the rest: they are events too, and free nothing, since
//! history keeps what was deleted. What goes on: consensus, reads, the reconcilers, agents' sessions and reports, what servers propose
//! themselves (the horizon of history moves, which is what makes room), Leases, what kubelets say of their nodes, and the users' acts
//! that mend it: to let go of held history, to change the members.
//!
//! Below a part of the reserve, the floor, not even the log may take more, for a server whose disk is full ends: a follower lags until there
//! is room, and a leader hands leadership to one that has some. Where no majority has room, the leader tells all that they are needed, and they
//! store what they can.
//!
//! What history lets go of is still on the disk while the newest snapshot has it, and with few writes no other would come. So a server that is
//! short of room takes one when that gives some back.
//!
//! The rooms are measured beside, every now and then: a write looks at what was found last and waits for nothing.

use crate::config::DiskReserve;
use crate::{Replica, keys};
use bytes::Bytes;
use eventstore::{Act, Actor, Proposal, decode, encode};
use raft::{NodeId, TransferError};
use seams::{Directory, Room};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The peers' method that asks a server how much room it has.
pub const METHOD_ROOM: &str = "room";

/// A disk that takes 500 MiB a second gains 1 GiB on its reserve between two looks.
const LOOK_EVERY: Duration = Duration::from_secs(2);
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
/// Which part of the reserve is the floor.
const FLOOR_PART: u64 = 4;
/// A hand-over that fails costs a moment without a leader.
const HAND_OVER_EVERY: Duration = Duration::from_secs(30);
/// What a snapshot has to give back to be taken for it, and how often one is.
const GIVEN_BACK_BYTES_MIN: u64 = 1 << 20;
const GIVE_BACK_EVERY: Duration = Duration::from_secs(30);

/// What a kubelet and the servers of a cluster are, to the API.
const NOT_USERS: [&str; 2] = ["system:nodes", "system:reckon:servers"];
/// A lease that can't be renewed costs its holder everything.
const LEASES: &str = "coordination.k8s.io/leases";

/// How much a server has, in bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HasRoom {
    pub name: String,
    pub total: u64,
    pub free: u64,
    pub reserve: u64,
}

impl HasRoom {
    fn new(name: &str, room: Room, reserve: DiskReserve) -> Self {
        Self {
            name: name.to_owned(),
            total: room.total,
            free: room.free,
            reserve: reserve.of(room.total),
        }
    }

    pub fn is_short(&self) -> bool {
        self.free < self.reserve
    }

    /// It has less than the log may leave.
    fn is_full(&self) -> bool {
        self.free < self.reserve / FLOOR_PART
    }
}

impl std::fmt::Display for HasRoom {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            name,
            total,
            free,
            reserve,
        } = self;
        write!(
            f,
            "{name} has {} free of {}, below its reserve of {}",
            Bytesize(*free),
            Bytesize(*total),
            Bytesize(*reserve)
        )
    }
}

/// A number of bytes for people.
struct Bytesize(u64);

impl std::fmt::Display for Bytesize {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
        match units.iter().find(|(_, shift)| self.0 >> shift >= 1) {
            Some((unit, shift)) => {
                write!(f, "{:.1} {unit}", self.0 as f64 / (1_u64 << shift) as f64)
            }
            None => write!(f, "{} bytes", self.0),
        }
    }
}

/// What was found last; clones are the same.
#[derive(Clone)]
pub struct Rooms(Arc<Inner>);

struct Inner {
    name: String,
    reserve: DiskReserve,
    directory: Arc<dyn Directory>,
    /// In bytes, for Raft to keep.
    floor: Arc<AtomicU64>,
    found: Mutex<Found>,
}

#[derive(Default)]
struct Found {
    own: Option<HasRoom>,
    /// Why no user may write, while this server leads.
    refusal: Option<Arc<str>>,
}

impl Rooms {
    pub fn new(name: &str, reserve: DiskReserve, directory: Arc<dyn Directory>) -> Self {
        let rooms = Self(Arc::new(Inner {
            name: name.to_owned(),
            reserve,
            directory,
            floor: Arc::default(),
            found: Mutex::default(),
        }));
        rooms.measure();
        rooms
    }

    /// What Raft has to leave free, as it is from now on.
    pub fn floor(&self) -> Arc<AtomicU64> {
        self.0.floor.clone()
    }

    /// This server's own, as measured last.
    pub fn own(&self) -> Option<HasRoom> {
        self.found().own.clone()
    }

    /// Why this leader does not take a proposal.
    pub fn refuses(&self, proposal: &Proposal) -> Option<Arc<str>> {
        let refusal = self.found().refusal.clone()?;
        takes_from_reserve(proposal).then_some(refusal)
    }

    /// Looks at the own disk. One that can't be measured is taken to have room: its writes tell soon enough.
    fn measure(&self) -> Option<HasRoom> {
        let Inner {
            name,
            reserve,
            directory,
            floor,
            ..
        } = &*self.0;
        let own = directory.room();
        let own =
            own.inspect_err(|error| tracing::warn!(%error, "the room on the disk is not known"));
        let own = own.ok().map(|room| HasRoom::new(name, room, *reserve));
        if let Some(own) = &own {
            floor.store(own.reserve / FLOOR_PART, Ordering::Relaxed);
        }
        self.found().own.clone_from(&own);
        own
    }

    fn found(&self) -> MutexGuard<'_, Found> {
        self.0.found.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Measures, and on the leader asks the others. Never returns.
pub async fn run(replica: Replica) {
    let rooms = replica.rooms().clone();
    let (mut before, mut voters) = (None, Voters::default());
    let mut handed_over = Every::new(HAND_OVER_EVERY);
    let mut given_back = Every::new(GIVE_BACK_EVERY);
    loop {
        let own = rooms.measure();
        let refusal = if replica.node().status().leads() {
            let others = voters.look(&replica, own.as_ref()).await;
            let roomiest = roomiest(&others);
            if let Some(own) = own.as_ref().filter(|own| own.is_full())
                && !roomiest.is_empty()
                && handed_over.is_due()
            {
                hand_over(&replica, own, &roomiest).await;
            }
            refusal(own.as_ref(), &others)
        } else {
            voters = Voters::default();
            None
        };
        if refusal != before {
            match &refusal {
                Some(why) => tracing::warn!(why = &**why, "users' writes are refused"),
                None => tracing::info!("users' writes are not refused for want of room any more"),
            }
            before.clone_from(&refusal);
        }
        rooms.found().refusal = refusal;
        if own.is_some_and(|own| own.is_short()) {
            give_back(&replica, &mut given_back).await;
        }
        sleep(LOOK_EVERY).await;
    }
}

/// What is done now and then at the most.
struct Every {
    pause: Duration,
    last: Option<Instant>,
}

impl Every {
    fn new(pause: Duration) -> Self {
        Self { pause, last: None }
    }

    /// Whether it may be done now; it counts as done then.
    fn is_due(&mut self) -> bool {
        let due = self.last.is_none_or(|last| last.elapsed() >= self.pause);
        if due {
            self.last = Some(Instant::now());
        }
        due
    }
}

/// Takes a snapshot where the one before keeps much on the disk that is deleted.
async fn give_back(replica: &Replica, given_back: &mut Every) {
    let kept = seams::blocking(|| replica.node().kept_by_snapshot());
    let kept = kept.unwrap_or_else(|error| {
        tracing::warn!(%error, "what the snapshot keeps on the disk is not known");
        0
    });
    if kept < GIVEN_BACK_BYTES_MIN || !given_back.is_due() {
        return;
    }
    tracing::info!(kept, "a snapshot is taken, to give back what is deleted");
    if let Err(error) = replica.node().snapshot().await {
        tracing::warn!(%error, "what is deleted stays on the disk");
    }
}

/// To the first of the others that can lead: one that is fenced has room, and can't.
async fn hand_over(replica: &Replica, own: &HasRoom, others: &[&HasRoom]) {
    let members = replica.node().status().members;
    for other in others {
        let Some(member) = members.iter().find(|one| one.peer.name == other.name) else {
            continue;
        };
        tracing::warn!(%own, to = other.name, "leadership goes to a server that has room");
        let to = Some(member.peer.id);
        match replica.node().transfer_leadership(to).await {
            Ok(_) => return,
            Err(error @ (TransferError::Aside | TransferError::NoAnswer)) => {
                tracing::warn!(%error, "it can't lead");
            }
            Err(error) => {
                tracing::warn!(%error, "it stays here");
                return;
            }
        }
    }
}

/// The other voters that have room, those that have most first.
fn roomiest(others: &[Option<HasRoom>]) -> Vec<&HasRoom> {
    let others = others.iter().flatten().filter(|other| !other.is_short());
    let mut others: Vec<_> = others.collect();
    others.sort_by_key(|other| std::cmp::Reverse(other.free));
    others
}

/// A peer asks how much room there is here, and says whether it needs this server, however little it is. One of the release before does not say.
pub fn answer(replica: &Replica, asked: &[u8]) -> Bytes {
    replica.node().is_needed(decode(asked).unwrap_or(true));
    encode(&replica.rooms().own()).into()
}

/// Who was asked, and what it says that it has; None where it did not answer.
type Answer = (NodeId, Option<Option<HasRoom>>);

/// The other voting members, as a leader keeps them in mind from look to look.
#[derive(Default)]
struct Voters {
    /// What each said last.
    said: BTreeMap<NodeId, HasRoom>,
    /// Those with room are no majority.
    needed: bool,
}

impl Voters {
    /// What each says it has; None of one that does not say. They are told whether those with room are no majority, and at once where that
    /// is new: nothing is committed before they know.
    async fn look(&mut self, replica: &Replica, own: Option<&HasRoom>) -> Vec<Option<HasRoom>> {
        loop {
            let others = self.ask(replica).await;
            let has_room = |one: &&HasRoom| !one.is_short();
            let with_room = others.iter().flatten().chain(own).filter(has_room).count();
            let is_needed = with_room * 2 <= others.len() + 1;
            if std::mem::replace(&mut self.needed, is_needed) || !is_needed {
                return others;
            }
        }
    }

    async fn ask(&mut self, replica: &Replica) -> Vec<Option<HasRoom>> {
        let status = replica.node().status();
        let others = status
            .members
            .iter()
            .filter(|member| member.voter && member.peer.id != status.id);
        let asked = others.map(|member| async {
            let body = encode(&self.needed).into();
            let node = replica.node();
            let asked = node.call(&member.peer, METHOD_ROOM, body, ASK_TIMEOUT);
            let says = asked.await.ok();
            let says = says.map(|bytes| decode::<Option<HasRoom>>(&bytes).ok().flatten());
            (member.peer.id, says)
        });
        let answers = futures::future::join_all(asked).await;
        let standing = replica.node().standing().unwrap_or_default();
        let follows = |id| standing.member(id).is_some_and(|member| member.answers);
        self.take(answers, follows)
    }

    /// What counts. One that did not answer just now and still follows the log stood still for a moment: that is no reason to fill another's
    /// disk.
    fn take(
        &mut self,
        answers: Vec<Answer>,
        follows: impl Fn(NodeId) -> bool,
    ) -> Vec<Option<HasRoom>> {
        let counts = |(id, says): Answer| match says {
            Some(says) => (id, says),
            None => (id, self.said.get(&id).filter(|_| follows(id)).cloned()),
        };
        let answers: Vec<_> = answers.into_iter().map(counts).collect();
        let said = answers.iter().cloned();
        self.said = said.filter_map(|(id, says)| Some((id, says?))).collect();
        answers.into_iter().map(|(_, says)| says).collect()
    }
}

/// Why the leader takes no write of a user. `own`: the leader's, which votes; `others`: the other voters'. One that does not say counts
/// as having room, for whether it answers is Raft's affair; unless a majority takes one then that is full.
fn refusal(own: Option<&HasRoom>, others: &[Option<HasRoom>]) -> Option<Arc<str>> {
    let leader = own.filter(|own| own.is_short());
    let short: Vec<_> = leader
        .into_iter()
        .chain(others.iter().flatten().filter(|other| other.is_short()))
        .collect();
    let voters = others.len() + 1;
    let full: Vec<_> = short.iter().filter(|one| one.is_full()).collect();
    let silent = others.iter().filter(|other| other.is_none()).count();
    let needs_full = !full.is_empty() && (voters - full.len() - silent) * 2 <= voters;
    let why = match (leader, (voters - short.len()) * 2 > voters) {
        (None, true) if needs_full => {
            let full: Vec<_> = full.iter().map(ToString::to_string).collect();
            format!(
                "{}, and is needed, for {silent} of {voters} servers do not answer",
                full.join("; ")
            )
        }
        (None, true) => return None,
        (Some(leader), true) => format!("{leader}, and it leads"),
        (_, false) => {
            let short: Vec<_> = short.iter().map(ToString::to_string).collect();
            let which = format!("{} of {voters} servers", voters - short.len());
            format!("only {which} have room: {}", short.join("; "))
        }
    };
    Some(
        format!(
            "there is not enough room on the disks for users' writes: {why}. Reads go on. Make room on that disk, or keep less history \
             (--history-retention); a deletion makes no room, for history keeps what is deleted"
        )
        .into(),
    )
}

/// Whether a proposal is what the reserve is kept from.
fn takes_from_reserve(proposal: &Proposal) -> bool {
    let Actor::User { groups, .. } = &proposal.actor else {
        return false;
    };
    if groups.iter().any(|group| NOT_USERS.contains(&&**group)) {
        return false;
    }
    match &proposal.act {
        Act::Objects(changes) => changes.iter().any(|change| {
            &*change.key.resource != LEASES && &*change.key.resource != keys::MEMBERS
        }),
        Act::Release { .. } => false,
        Act::Found { .. }
        | Act::Round(_)
        | Act::OpenSession { .. }
        | Act::LoseSession { .. }
        | Act::RaiseLevel { .. }
        | Act::Prune(_)
        | Act::Hold { .. }
        | Act::Restored { .. } => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has(name: &str, free: u64) -> HasRoom {
        let room = Room {
            total: 1 << 30,
            free: free << 20,
        };
        HasRoom::new(name, room, DiskReserve::Percent(5))
    }

    #[test]
    fn the_leader_or_a_majority_has_to_have_room() {
        // MiB free, of 1 GiB each with a reserve of 51.2 MiB; the leader's first. `says`: what is said, "" where writes are taken.
        let check = |leader: u64, others: &[Option<u64>], says: &str| {
            let own = has("server-1", leader);
            let others: Vec<_> = others
                .iter()
                .zip(2..)
                .map(|(free, number)| Some(has(&format!("server-{number}"), (*free)?)))
                .collect();
            let refusal = refusal(Some(&own), &others);
            match (&refusal, says) {
                (None, "") => {}
                (Some(why), says) if !says.is_empty() => assert!(why.contains(says), "{why}"),
                _ => panic!("{leader} {others:?}: {refusal:?}"),
            }
        };
        let leads =
            "server-1 has 50.0 MiB free of 1.0 GiB, below its reserve of 51.2 MiB, and it leads";
        check(100, &[], "");
        check(50, &[], "only 0 of 1 servers have room");
        check(52, &[Some(52), Some(52)], "");
        check(50, &[Some(100), Some(100)], leads);
        check(100, &[Some(50), Some(100)], "");
        check(100, &[None, None], "");
        check(100, &[None, Some(50)], "");
        check(100, &[None, Some(12), Some(100), Some(100)], "");
        check(
            100,
            &[None, Some(12)],
            "server-3 has 12.0 MiB free of 1.0 GiB, below its reserve of 51.2 MiB, and is needed, for 1 of 3 servers do not answer",
        );
        check(
            100,
            &[Some(50), Some(0)],
            "only 1 of 3 servers have room: server-2 has 50.0 MiB free of 1.0 GiB, below its reserve of 51.2 MiB; server-3 has 0 bytes free",
        );
        check(
            50,
            &[Some(50), Some(100)],
            "only 1 of 3 servers have room: server-1 has",
        );
        check(
            50,
            &[Some(50), Some(9), Some(100), Some(100), Some(100)],
            "only 3 of 6",
        );
        check(100, &[Some(50), Some(9), Some(100), Some(100)], "");
    }

    #[test]
    fn who_stands_still_for_a_moment_has_what_it_had() {
        let mut voters = Voters::default();
        let room = has("server-2", 100);
        // What it says, whether it follows the log; whether it counts as having that room.
        for (says, follows, counts) in [
            (None, true, false),
            (Some(Some(room.clone())), true, true),
            (None, true, true),
            (None, true, true),
            (None, false, false),
            (None, true, false),
            (Some(Some(room.clone())), false, true),
            // Its disk can't be measured any more.
            (Some(None), true, false),
            (None, true, false),
        ] {
            let row = format!("{says:?}, {follows}");
            let taken = voters.take(vec![(2, says)], |_| follows);
            assert_eq!(taken, [counts.then(|| room.clone())], "{row}");
        }
    }

    #[test]
    fn what_the_reserve_is_for_goes_on() {
        use eventstore::{Cause, Change, Intent, Key, ProposalId, Salt, What};
        let user = |groups: &[&str]| Actor::User {
            user: "anna".into(),
            groups: groups.iter().map(|group| (*group).into()).collect(),
            impersonator: None,
            client: "".into(),
            address: "".into(),
        };
        let objects = |resource: &str| {
            Act::Objects(vec![Change {
                key: Key::new(resource, "default", "it"),
                what: What::Remove,
            }])
        };
        let check = |actor: Actor, act: Act, refused: bool| {
            let proposal = Proposal {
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
                act,
            };
            assert_eq!(takes_from_reserve(&proposal), refused, "{proposal:?}");
        };
        let server = Actor::Server {
            name: "server-1".into(),
        };
        check(user(&["system:masters"]), objects("pods"), true);
        check(user(&[]), objects(LEASES), false);
        check(user(&["system:nodes"]), objects("nodes"), false);
        check(user(&["system:masters"]), objects("~members"), false);
        check(server, objects("pods"), false);
        check(user(&[]), Act::Release { name: "a".into() }, false);
        check(
            user(&[]),
            Act::Hold {
                name: "a".into(),
                revision: 1,
            },
            true,
        );
    }
}
