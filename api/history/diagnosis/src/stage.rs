//! Where something fails. The stage decides which dependencies and which fields can matter.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    Admission,
    Scheduling,
    /// The pod's node is lost, or has evicted it.
    Node,
    Image,
    /// Volumes and variables.
    Start,
    /// A program exits or is not ready, which no sandbox can reproduce.
    Runtime,
    /// An address in a pod's configuration leads nowhere.
    Connection,
    /// Any fault of an object without pods.
    Status,
}

pub type Stages = &'static [Stage];

impl Stage {
    pub const ALL: Stages = &[
        Self::Admission,
        Self::Scheduling,
        Self::Node,
        Self::Image,
        Self::Start,
        Self::Runtime,
        Self::Connection,
        Self::Status,
    ];

    pub fn alone(self) -> Stages {
        std::slice::from_ref(&Self::ALL[self as usize])
    }
}

pub fn overlap(one: Stages, other: Stages) -> bool {
    one.iter().any(|stage| other.contains(stage))
}
