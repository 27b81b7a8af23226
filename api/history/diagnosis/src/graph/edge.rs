//! One dependency of an object.

use eventstore::Key;
use serde_json::Value;

use crate::stage::{Stage, Stages};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Relation {
    Uses,
    Reads,
    RunsAs,
    Selects,
    SelectedBy,
    Scales,
    RunsOn,
    CouldRunOn,
    StoredOn,
    Calls,
    ServedBy,
    OperatedBy,
    Owns,
    OwnedBy,
    Manages,
    GovernedBy,
    GrantedBy,
    AdmittedBy,
    MutatedBy,
    PreemptedBy,
    SharesRoomWith,
}

/// Whether the target's fault explains the holder's.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Spread {
    /// By Kubernetes' own rules.
    Certain,
    /// It depends on what a program does.
    Inferred,
    /// Only the target's changes matter.
    Never,
}

impl Relation {
    pub fn text(self) -> &'static str {
        match self {
            Self::Uses => "uses",
            Self::Reads => "reads",
            Self::RunsAs => "runs as",
            Self::Selects => "selects",
            Self::SelectedBy => "is selected by",
            Self::Scales => "scales",
            Self::RunsOn => "runs on",
            Self::CouldRunOn => "could run on",
            Self::StoredOn => "has its data on",
            Self::Calls => "has the address of",
            Self::ServedBy => "is served by",
            Self::OperatedBy => "is operated by",
            Self::Owns => "owns",
            Self::OwnedBy => "is owned by",
            Self::Manages => "manages",
            Self::GovernedBy => "is governed by",
            Self::GrantedBy => "has rights from",
            Self::AdmittedBy => "is admitted by",
            Self::MutatedBy => "was mutated by",
            Self::PreemptedBy => "was preempted by",
            Self::SharesRoomWith => "shares its room with",
        }
    }

    /// Whether the target can only be in the holder's way, so that the holder does not need it.
    pub fn restricts(self) -> bool {
        matches!(
            self,
            Self::GovernedBy
                | Self::AdmittedBy
                | Self::MutatedBy
                | Self::PreemptedBy
                | Self::SharesRoomWith
        )
    }

    /// The stages that matter at the target, given those at the holder.
    pub fn onward(self, stages: Stages) -> Stages {
        match self {
            Self::Calls | Self::ServedBy | Self::OperatedBy | Self::Owns => {
                &[Stage::Runtime, Stage::Status]
            }
            _ => stages,
        }
    }
}

/// What must hold of the target for the edge to resolve. All but the first two need it to exist.
#[derive(Clone, Debug, PartialEq)]
pub enum Need {
    Nothing,
    /// It need not exist, but must not have gone.
    Continuity,
    Existence,
    /// A Service's port, by number or by name; or null.
    Port(Value),
    /// A Service with a ready endpoint.
    Endpoint,
    /// A webhook whose Service has one.
    Backend(Key),
    /// Containers that declare the holder's target ports.
    TargetPorts,
    /// Containers that request what the holder's metrics measure.
    Requests,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Edge {
    pub to: Key,
    pub relation: Relation,
    pub need: Need,
    /// Where the holder fails if the need is not met.
    pub stage: Stage,
    /// The keys that are read of a ConfigMap or a Secret. Empty for all.
    pub keys: Vec<String>,
}

impl Edge {
    pub fn new(relation: Relation, to: Key) -> Self {
        Self {
            to,
            relation,
            need: Need::Nothing,
            stage: Stage::Status,
            keys: Vec::new(),
        }
    }

    #[must_use]
    pub fn needing(self, need: Need, stage: Stage) -> Self {
        Self {
            need,
            stage,
            ..self
        }
    }

    /// The holder may work without the target.
    #[must_use]
    pub fn optional(self) -> Self {
        self.needing(Need::Continuity, Stage::Status)
    }

    /// For a holder that fails at these stages.
    pub fn spread(&self, stages: Stages) -> Spread {
        use Relation as R;
        match self.relation {
            R::Selects | R::RunsOn | R::StoredOn | R::Manages => Spread::Certain,
            R::Calls | R::OperatedBy | R::Owns | R::CouldRunOn | R::Scales => Spread::Inferred,
            R::OwnedBy
            | R::SelectedBy
            | R::GovernedBy
            | R::GrantedBy
            | R::MutatedBy
            | R::PreemptedBy
            | R::SharesRoomWith => Spread::Never,
            _ if !matches!(self.need, Need::Nothing | Need::Continuity)
                && stages.contains(&self.stage) =>
            {
                Spread::Certain
            }
            R::Uses | R::ServedBy => Spread::Inferred,
            R::Reads | R::RunsAs | R::AdmittedBy => Spread::Never,
        }
    }
}
