//! What is wrong with one object.

use std::sync::Arc;

use eventstore::{Key, Object, Time};
use protocol::Health;

use crate::object::Decoded;
use crate::stage::Stage;

#[derive(Clone)]
pub struct Fault {
    pub health: Health,
    pub symptom: String,
    pub stage: Stage,
    pub source: Source,
    /// The exit reason, refusal or other report.
    pub reason: Option<String>,
    /// The pod that it is about.
    pub pod: Option<Decoded>,
    pub run: Option<Run>,
    pub refused_by: Option<Key>,
    /// Its controller waits for something that will not come by itself.
    pub is_blocked: bool,
    /// A part of the path of the fields that the report is about, such as `livenessProbe`.
    pub field: Option<String>,
}

#[derive(Clone, PartialEq, Eq)]
pub enum Source {
    Status,
    /// The object is gone or terminating.
    Deletion,
    /// Only the objects show it so far.
    Defect(Defect),
}

/// A fault that the objects show without a running program, such as an edge that does not resolve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Defect {
    pub stage: Stage,
    pub target: Option<Key>,
    pub text: String,
    /// It may be meant so, as an undeclared port may. It counts only while it is new.
    pub is_doubtful: bool,
    /// Its start, if time alone has brought it about.
    pub since: Option<Time>,
}

/// The current or the previous run of a container.
#[derive(Clone)]
pub struct Run {
    pub pod: Arc<Object>,
    pub container: String,
    pub is_previous: bool,
}

impl Fault {
    pub fn new((health, symptom): (Health, String), source: Source) -> Self {
        Self {
            health,
            symptom,
            stage: Stage::Status,
            source,
            reason: None,
            pod: None,
            run: None,
            refused_by: None,
            is_blocked: false,
            field: None,
        }
    }
}

impl From<&Run> for protocol::ContainerRun {
    fn from(run: &Run) -> Self {
        Self {
            container: run.container.clone(),
            previous: run.is_previous,
        }
    }
}

impl Defect {
    pub fn new(stage: Stage, text: String) -> Self {
        Self {
            stage,
            target: None,
            text,
            is_doubtful: false,
            since: None,
        }
    }

    pub fn is_like(&self, other: &Self) -> bool {
        (self.stage, &self.target) == (other.stage, &other.target)
    }
}
