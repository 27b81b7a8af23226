//! What each running server has, serves and prints at one moment after the faults.

use crate::cluster::DiskRecord;
use crate::history::Point;
use raft::NodeId;
use std::collections::BTreeSet;

#[derive(Clone, Default)]
pub struct Server {
    pub machine: usize,
    pub id: NodeId,
    pub name: String,
    pub point: Point,
    pub record: DiskRecord,
    /// The voters and learners in its log.
    pub members: BTreeSet<NodeId>,
    /// During a change, those of both configurations.
    pub voters: BTreeSet<NodeId>,
    /// Whether it was fenced already before the write and the read.
    pub was_fenced: bool,
    pub writes: bool,
    pub reads: bool,
    /// The fault and the warnings of its status.
    pub messages: Vec<String>,
}

impl Server {
    pub fn serves(&self) -> bool {
        self.writes && self.reads
    }
}

#[derive(Clone, Default)]
pub struct Survey {
    pub servers: Vec<Server>,
    pub has_changed_members: bool,
    /// The servers whose removal was requested.
    pub leaving: BTreeSet<NodeId>,
}

impl Survey {
    /// The serving server that has applied the most.
    pub fn serving(&self) -> Option<&Server> {
        let serving = self.servers.iter().filter(|server| server.serves());
        serving.max_by_key(|server| server.point.position.index)
    }

    /// The running members of `serving`'s cluster that do not serve.
    pub fn left_out<'a>(&'a self, serving: &'a Server) -> impl Iterator<Item = &'a Server> {
        let servers = self.servers.iter();
        servers.filter(|server| serving.members.contains(&server.id) && !server.serves())
    }

    /// Whether these servers are a majority in every configuration that any of them may be using.
    pub fn is_majority(&self, group: &[&Server]) -> bool {
        let is_majority_without = |voters: &BTreeSet<NodeId>, gone: Option<NodeId>| {
            let remaining = Vec::from_iter(voters.iter().filter(|id| Some(**id) != gone));
            let present = group
                .iter()
                .filter(|server| remaining.contains(&&server.id));
            remaining.is_empty() || present.count() * 2 > remaining.len()
        };
        let is_majority_of = |voters: &BTreeSet<NodeId>| {
            // A joint configuration also needs a majority without the voter that leaves, or that joins and so has the highest id.
            let joining = voters.last().filter(|_| self.has_changed_members);
            let mut changing = self.leaving.iter().chain(joining);
            is_majority_without(voters, None)
                && changing.all(|id| is_majority_without(voters, Some(*id)))
        };
        group
            .iter()
            .any(|server| server.voters.contains(&server.id))
            && group.iter().all(|server| is_majority_of(&server.voters))
    }
}

#[cfg(test)]
pub mod example {
    use super::*;
    use crate::witnessed::ProcessId;

    /// The first servers of three, at these points. None serves, and each has witnessed all of them.
    pub fn of_three(points: &[Point]) -> Survey {
        let mut record = DiskRecord::default();
        for (machine, point) in points.iter().enumerate() {
            record
                .witnessed
                .add(ProcessId { machine, start: 1 }, *point);
        }
        let server = |(machine, point): (usize, &Point)| Server {
            machine,
            id: machine as NodeId + 1,
            name: format!("server-{}", machine + 1),
            point: *point,
            record: record.clone(),
            members: BTreeSet::from([1, 2, 3]),
            voters: BTreeSet::from([1, 2, 3]),
            ..Server::default()
        };
        Survey {
            servers: points.iter().enumerate().map(server).collect(),
            ..Survey::default()
        }
    }

    impl Survey {
        /// Makes the first `count` servers serve.
        pub fn with_serving(mut self, count: usize) -> Self {
            for server in &mut self.servers[..count] {
                server.writes = true;
                server.reads = true;
            }
            self
        }
    }
}
