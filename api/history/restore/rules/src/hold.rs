//! Why a returning workload is not written yet: a pod of its predecessor may still write to its storage.

use eventstore::{Key, Time};
use protocol::shell_quote;
use types::pod::storage::Storage;

use crate::caller::Caller;
use crate::step::Note;

/// The longest that one restore waits, for all such pods together.
pub const MAX_HOLD_S: u64 = 120;

/// One pod that holds one workload.
#[derive(Clone)]
pub struct Hold {
    pub workload: Key,
    pub pod: Key,
    pub node: Key,
    pub storage: Storage,
    pub shutdown: Shutdown,
}

/// How far the deletion of a pod has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shutdown {
    /// The garbage collector or its controller is about to delete it.
    NotBegun,
    UnderWay {
        /// By then its node should have killed it, and said so.
        overdue_at: Time,
    },
    Overdue,
    NodeLost,
}

impl Hold {
    /// Whether the pod can be expected to stop without the user's help.
    pub fn is_worth_waiting(&self) -> bool {
        match self.shutdown {
            Shutdown::NotBegun | Shutdown::UnderWay { .. } => true,
            Shutdown::Overdue | Shutdown::NodeLost => false,
        }
    }

    /// Why the workload is not back. It ends with the command that ends the wait.
    pub fn not_back(&self, caller: &dyn Caller) -> Note {
        let risk = self.risk(caller);
        if !caller.sees(&self.pod) {
            let why = format!(
                "{risk}. The same command shows a user who may list pods how to end the wait"
            );
            return Note::new(&self.workload, why);
        }

        let state = match self.shutdown {
            Shutdown::NotBegun => "it is about to be deleted".to_owned(),
            Shutdown::UnderWay { .. } => "it has not stopped yet".to_owned(),
            Shutdown::Overdue => "its grace period is over".to_owned(),
            Shutdown::NodeLost => format!("its node {} is lost", self.node.name),
        };
        let why = format!(
            "{risk}, and {state}. To end the wait, make sure that the pod no longer runs, and then run: \
             kubectl delete pod -n {} {} --force --grace-period=0",
            shell_quote(&self.pod.namespace),
            shell_quote(&self.pod.name),
        );
        Note::new(&self.workload, why)
    }

    /// The warning of a dry run, which does not wait.
    pub fn would_wait(&self, caller: &dyn Caller, limit_s: u64) -> Note {
        let risk = self.risk(caller);
        let why = format!("{risk}; the restore would wait up to {limit_s} s for that pod to stop");
        Note::new(&self.workload, why)
    }

    fn risk(&self, caller: &dyn Caller) -> String {
        if !caller.sees(&self.pod) {
            return "a pod of its predecessor may still write to its storage".to_owned();
        }
        format!(
            "its predecessor's pod {} may still write to {}",
            self.pod.name, self.storage
        )
    }
}
