//! Bugs injected on purpose, to show that the invariants catch them in spite of their exceptions.

use crate::history::History;
use crate::survey::Survey;
use fakes::SimDisks;
use seams::{Batch, Disk, DiskOptions, Synced};
use std::sync::Arc;

/// Where the log keeps what each member has acknowledged.
const EVIDENCE_KEY: &[u8] = b"m/acknowledged";
const NO_FAULTS: &str = "a stopped server's disk has no faults";

/// A deliberate bug, applied from outside the servers, that an invariant must catch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedBug {
    /// A server waits for entries of which neither its restored disk nor any message gives evidence.
    BaselessEvidence,
    /// No removal is advised for a server that is fenced although it has the served history.
    PartialAdvice,
}

pub fn read_evidence(disks: &SimDisks) -> Option<Vec<u8>> {
    let evidence = open_log(disks).get(EVIDENCE_KEY).expect(NO_FAULTS);
    evidence.map(|bytes| bytes.to_vec())
}

pub fn write_evidence(disks: &SimDisks, evidence: Vec<u8>) {
    let mut batch = Batch::default();
    batch.put(EVIDENCE_KEY, evidence);
    open_log(disks).write(batch, Synced::Yes).expect(NO_FAULTS);
}

fn open_log(disks: &SimDisks) -> Arc<dyn Disk> {
    let log = disks.directory().open("log", &DiskOptions::with_wal());
    log.expect(NO_FAULTS)
}

pub fn withhold_advice(history: &History, survey: &mut Survey) {
    let Some(serving) = survey.serving() else {
        return;
    };
    let left_out = survey.left_out(serving);
    let unnamed = left_out.filter(|it| !history.have_diverged(it.point, serving.point));
    for name in Vec::from_iter(unnamed.map(|server| server.name.clone())) {
        for server in &mut survey.servers {
            server.messages.retain(|message| !message.contains(&name));
        }
    }
}
