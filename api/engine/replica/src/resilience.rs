//! Which voters the cluster can lose now, which links are broken and which members are down, from the exchange between peers.
//!
//! A voter counts only if it is shown to store entries. A server has its own links and those that its peers report. Where
//! a report is missing, the answer is "unknown" and never a guess.

use std::collections::{BTreeMap, BTreeSet};

use crate::Replica;
use crate::peers::PeerHealth;
pub use crate::progress::Obstacle;
use crate::progress::Storing;

/// One server's view of the cluster. Each list has members' names, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resilience {
    /// The voters of which any one can stop, and leave a majority that takes writes.
    pub can_lose: Vec<String>,
    /// The voters without which no majority takes writes.
    pub cannot_lose: Vec<String>,
    /// The other voters: the answer depends on something that no server has reported, or on who wins an election.
    pub unknown: Vec<String>,
    /// The members that are known to run.
    pub up: Vec<String>,
    /// The members that no running server reaches, and that this one does not hear.
    pub down: Vec<String>,
    /// Without the links to members that are down.
    pub broken_links: Vec<BrokenLink>,
    /// The voters that are not down, and yet do not count towards a majority.
    pub not_counted: Vec<NotCounted>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotCounted {
    pub name: String,
    pub obstacle: Obstacle,
}

/// The calls of `from` do not reach `to`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokenLink {
    pub from: String,
    pub to: String,
}

/// What a server knows of itself.
struct OwnHealth {
    id: u64,
    name: String,
    voter: bool,
    may_lead: bool,
    leader: Option<u64>,
    /// Of all members.
    storing: BTreeMap<u64, Storing>,
}

impl OwnHealth {
    fn storing(&self, id: u64) -> Storing {
        self.storing.get(&id).copied().unwrap_or(Storing::Unknown)
    }
}

/// Three-valued logic: `min` is "and", and `max` is "or".
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Truth {
    No,
    Unknown,
    Yes,
}

impl From<bool> for Truth {
    fn from(is_true: bool) -> Self {
        if is_true { Self::Yes } else { Self::No }
    }
}

/// A member, with its calls to the others.
struct Row<'a> {
    id: u64,
    name: &'a str,
    voter: bool,
    may_lead: bool,
    shares_history: bool,
    is_heard: bool,
    storing: Storing,
    reached: BTreeSet<u64>,
    unreached: BTreeSet<u64>,
}

impl<'a> Row<'a> {
    fn own(own: &'a OwnHealth, peers: &[PeerHealth]) -> Self {
        let ids_where = |is_reached| {
            let peers = peers.iter().filter(|it| it.is_reached == Some(is_reached));
            peers.map(|it| it.id).collect()
        };
        Self {
            id: own.id,
            name: &own.name,
            voter: own.voter,
            may_lead: own.may_lead,
            shares_history: true,
            is_heard: true,
            storing: own.storing(own.id),
            reached: ids_where(true),
            unreached: ids_where(false),
        }
    }

    fn peer(peer: &'a PeerHealth, own: &OwnHealth, members: &BTreeSet<u64>) -> Self {
        let reached = peer.unreached.as_ref().map(|unreached| members - unreached);
        Self {
            id: peer.id,
            name: &peer.name,
            voter: peer.voter,
            may_lead: peer.may_lead,
            shares_history: peer.shares_history,
            is_heard: peer.is_heard,
            storing: own.storing(peer.id),
            reached: reached.unwrap_or_default(),
            unreached: peer.unreached.clone().unwrap_or_default(),
        }
    }

    fn reaches(&self, other: &Self) -> Truth {
        if self.unreached.contains(&other.id) {
            Truth::No
        } else if self.reached.contains(&other.id) {
            Truth::Yes
        } else {
            Truth::Unknown
        }
    }

    fn stores(&self) -> Truth {
        match self.storing {
            Storing::Yes => Truth::Yes,
            Storing::Unknown => Truth::Unknown,
            Storing::No(_) => Truth::No,
        }
    }

    fn is_low_on_space(&self) -> bool {
        self.storing == Storing::No(Obstacle::LowOnSpace)
    }

    /// Two members whose histories both differ from this server's may have the same one.
    fn shares_history_with(&self, other: &Self) -> Truth {
        match (self.shares_history, other.shares_history) {
            (true, true) => Truth::Yes,
            (false, false) => Truth::Unknown,
            (true, false) | (false, true) => Truth::No,
        }
    }

    /// Whether this voter would count towards the majority of `leader`. The leader replicates to it, and it forwards writes to the leader.
    fn follows(&self, leader: &Self) -> Truth {
        if self.id == leader.id {
            return self.stores();
        }
        let is_linked = self.reaches(leader).min(leader.reaches(self));
        is_linked
            .min(self.shares_history_with(leader))
            .min(self.stores())
    }
}

/// Whether one of `voters` can lead `majority` of them.
fn can_elect(voters: &[&Row], majority: usize) -> Truth {
    let leads = |leader: &&Row| {
        let mut votes = Vec::from_iter(voters.iter().map(|voter| voter.follows(leader)));
        votes.sort();
        let deciding_vote = votes.into_iter().nth_back(majority - 1);
        deciding_vote.unwrap_or(Truth::No).min(leader.stores())
    };
    let candidates = voters.iter().filter(|it| it.may_lead);
    candidates.map(leads).max().unwrap_or(Truth::No)
}

/// Whether the leader of `voters` would have the space for users' writes. One below its reserve refuses them, and hands over only at
/// its floor. `leader` is the present one.
fn has_leader_with_space(voters: &[&Row], leader: Option<u64>) -> Truth {
    if let Some(staying) = voters.iter().find(|it| Some(it.id) == leader) {
        return Truth::from(!staying.is_low_on_space());
    }
    if voters.iter().any(|it| it.may_lead && it.is_low_on_space()) {
        Truth::Unknown
    } else {
        Truth::Yes
    }
}

fn assess(own: &OwnHealth, peers: &[PeerHealth]) -> Resilience {
    let ids = BTreeSet::from_iter(peers.iter().map(|it| it.id).chain([own.id]));
    let mut rows = Vec::from_iter(peers.iter().map(|it| Row::peer(it, own, &ids)));
    rows.push(Row::own(own, peers));
    rows.sort_by_key(|it| it.name);

    let is_up = |member: &&Row| {
        member.is_heard || rows.iter().any(|other| other.reaches(member) == Truth::Yes)
    };
    let up = Vec::from_iter(rows.iter().filter(is_up));
    let is_down = |member: &&Row| {
        !member.is_heard && up.iter().all(|other| other.reaches(member) == Truth::No)
    };
    let (down, present): (Vec<&Row>, Vec<&Row>) = rows.iter().partition(is_down);
    let mut resilience = Resilience {
        up: up.iter().map(|it| it.name.to_owned()).collect(),
        down: down.iter().map(|it| it.name.to_owned()).collect(),
        ..Resilience::default()
    };

    for from in &present {
        let unreached = present.iter().filter(|to| from.reaches(to) == Truth::No);
        let links = unreached.map(|to| BrokenLink {
            from: from.name.to_owned(),
            to: to.name.to_owned(),
        });
        resilience.broken_links.extend(links);
    }

    for voter in present.iter().filter(|it| it.voter) {
        if let Storing::No(obstacle) = voter.storing {
            let name = voter.name.to_owned();
            resilience.not_counted.push(NotCounted { name, obstacle });
        }
    }

    let voters = rows.iter().filter(|it| it.voter);
    let majority = voters.clone().count() / 2 + 1;
    for lost in voters {
        let mut remaining = present.clone();
        remaining.retain(|it| it.voter && it.id != lost.id);
        let has_space = has_leader_with_space(&remaining, own.leader);
        let list = match can_elect(&remaining, majority).min(has_space) {
            Truth::Yes => &mut resilience.can_lose,
            Truth::No => &mut resilience.cannot_lose,
            Truth::Unknown => &mut resilience.unknown,
        };
        list.push(lost.name.to_owned());
    }
    resilience
}

impl Replica {
    /// What the cluster can lose now, as far as this server can tell. A broken link shows after about 5 s, and a lag after 15 s.
    pub fn resilience(&self) -> Resilience {
        let raft = self.node().status();
        let mut members = raft.members.iter();
        let own = OwnHealth {
            id: raft.id,
            name: self.name().to_owned(),
            voter: members.any(|it| it.peer.id == raft.id && it.voter),
            may_lead: self.refusal().is_none(),
            leader: raft.leader.as_ref().map(|it| it.id),
            storing: self.storing(),
        };
        assess(&own, &self.peers())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The view of member 1. Each word describes the next member. Its digits are the members that it does not reach, and `-` is none.
    ///
    /// `?` has sent no report, `x` is not heard, `n` has not been called yet, `l` is a learner, `f` is fenced, `d` has diverged, `s`
    /// answers no heartbeat, `b` is behind, `r` is below its reserve, and `u` has not been shown to store entries. Member 1 leads.
    fn view(members: &str) -> Resilience {
        let words = Vec::from_iter((1_u64..).zip(members.split(' ')));
        let digits = |word: &str| {
            let digits = word.chars().filter_map(|it| it.to_digit(10));
            BTreeSet::from_iter(digits.map(u64::from))
        };
        let (_, own_word) = words[0];
        let storing = |word: &str| match word.chars().find(|it| "sbru".contains(*it)) {
            Some('s') => Storing::No(Obstacle::Silent),
            Some('b') => Storing::No(Obstacle::Behind),
            Some('r') => Storing::No(Obstacle::LowOnSpace),
            Some(_) => Storing::Unknown,
            None => Storing::Yes,
        };
        let own = OwnHealth {
            id: 1,
            name: "1".to_owned(),
            voter: !own_word.contains('l'),
            may_lead: !own_word.contains('f'),
            leader: Some(1),
            storing: words
                .iter()
                .map(|(id, word)| (*id, storing(word)))
                .collect(),
        };
        let peer = |&(id, word): &(u64, &str)| PeerHealth {
            id,
            name: id.to_string(),
            voter: !word.contains('l'),
            is_reached: (!word.contains('n')).then(|| !digits(own_word).contains(&id)),
            is_heard: !word.contains('x'),
            unreached: (!word.contains(['?', 'x'])).then(|| digits(word)),
            shares_history: !word.contains('d'),
            may_lead: !word.contains('f'),
        };
        assess(&own, &Vec::from_iter(words[1..].iter().map(peer)))
    }

    #[test]
    fn only_a_voter_that_stores_entries_counts() {
        // The case and its members; then: can lose | cannot lose | unknown | not counted.
        #[rustfmt::skip]
        let rows = [
            ("a follower's disk is full", "- - r", "3|12||3 LowOnSpace"),
            ("a follower is behind", "- - b", "3|12||3 Behind"),
            ("both are", "- b b", "|123||2 Behind, 3 Behind"),
            ("the leader's disk is full", "r - -", "1|23||1 LowOnSpace"),
            ("a follower answers no heartbeat", "- s -", "2|13||2 Silent"),
            ("a voter that is down needs no other reason", "3 3 xs", "3|12||"),
            ("a learner is behind", "- - - lb", "123|||"),
            ("a new leader", "- u u", "||123|"),
            ("one of five is behind", "- - - - b", "12345|||5 Behind"),
            ("one of five is full, and may be elected", "- - - - r", "2345||1|5 LowOnSpace"),
            ("the leader of five is full", "r - - - -", "1|2345||1 LowOnSpace"),
        ];
        for (case, members, expected) in rows {
            let found = view(members);
            let reasons = found
                .not_counted
                .iter()
                .map(|it| format!("{} {}", it.name, it.obstacle.code()));
            let columns = [
                found.can_lose.concat(),
                found.cannot_lose.concat(),
                found.unknown.concat(),
                Vec::from_iter(reasons).join(", "),
            ];
            assert_eq!(columns.join("|"), expected, "{case}");
        }
    }

    #[test]
    fn the_links_decide_what_the_cluster_can_lose() {
        // The case and its members; then: can lose | cannot lose | unknown | up | down | broken links.
        #[rustfmt::skip]
        let rows = [
            ("one voter", "-", "|1||1||"),
            ("two voters", "- -", "|12||12||"),
            ("three voters", "- - -", "123|||123||"),
            ("a learner is no vote", "- - l", "|12||123||"),
            ("a learner's view", "l - - -", "234|||1234||"),
            ("a learner is down", "4 4 4 lx", "123|||123|4|"),
            ("a voter is down", "3 3 xs", "3|12||12|3|"),
            ("one of five is down", "5 5 5 5 x", "12345|||1234|5|"),
            ("two of five are down", "45 45 45 x x", "45|123||123|45|"),
            ("this server is cut off", "23 x x", "|123||1|23|"),
            ("the others cannot reach each other", "- 3 2", "23|1||123||2>3 3>2"),
            ("the same, seen from one end", "3 - x", "3|2|1|123||1>3"),
            ("a link is broken one way", "- 3 -", "23|1||123||2>3"),
            ("a member takes no calls", "3 3 s", "3|12||123||1>3 2>3"),
            ("only another member reaches the third", "3 - s", "3|12||123||1>3"),
            ("a star of five", "- 345 245 235 234", "2345|1||12345||2>3 2>4 2>5 3>2 3>4 3>5 4>2 4>3 4>5 5>2 5>3 5>4"),
            ("a fenced member votes", "- - f", "123|||123||"),
            ("two fenced members cannot lead", "- f f", "23|1||123||"),
            ("this server and another are fenced", "f f -", "12|3||123||"),
            ("a diverged member does not vote", "- - df", "3|12||123||"),
            ("this server has diverged", "f d d", "|23|1|123||"),
            ("a member answers no heartbeat", "- - s", "3|12||123||"),
            ("just after a start", "- nx nx", "||123|1||"),
            ("one member has not reported its links", "- - ?", "3||12|123||"),
            ("neither has", "- ? ?", "||123|123||"),
            ("a member without a report may reach the third", "3 ? x", "|2|13|12||1>3"),
        ];
        for (case, members, expected) in rows {
            let found = view(members);
            let links = found.broken_links.iter();
            let links = Vec::from_iter(links.map(|it| format!("{}>{}", it.from, it.to)));
            let columns = [
                found.can_lose.concat(),
                found.cannot_lose.concat(),
                found.unknown.concat(),
                found.up.concat(),
                found.down.concat(),
                links.join(" "),
            ];
            assert_eq!(columns.join("|"), expected, "{case}");
        }
    }
}
