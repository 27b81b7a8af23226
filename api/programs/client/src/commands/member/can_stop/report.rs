//! The answer of `reckon member can-stop`, as JSON and as text.

use serde::Serialize;

use crate::output::escape;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Verdict {
    Yes,
    No,
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) enum Reason {
    MajorityRemains,
    /// The cluster has one or two servers, and no other is invited.
    TooFewServers,
    NoMajorityRemains,
    BrokenLinks,
    /// The servers' own verdict, which also knows whether the leader has disk space.
    WritesWouldStop,
    /// No server that a majority confirms has answered.
    NoMemberList,
    MembershipChanging,
    /// The majority depends on voters that this command could not check.
    VotersUnverified,
    /// The server is a learner, and the cluster could not lose it as a voter.
    MayBePromoted,
    /// The servers have no verdict of their own yet.
    NotReported,
}

impl Reason {
    fn verdict(self) -> Verdict {
        match self {
            Self::MajorityRemains => Verdict::Yes,
            Self::TooFewServers
            | Self::NoMajorityRemains
            | Self::BrokenLinks
            | Self::WritesWouldStop => Verdict::No,
            Self::NoMemberList
            | Self::MembershipChanging
            | Self::VotersUnverified
            | Self::MayBePromoted
            | Self::NotReported => Verdict::Unknown,
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Report {
    pub name: String,
    pub verdict: Verdict,
    pub reason: Reason,
    /// The reason as a clause.
    pub message: String,
    /// The other voters that have passed every check.
    pub counted: Vec<String>,
    pub not_counted: Vec<NotCounted>,
}

#[derive(Serialize)]
pub(super) struct NotCounted {
    pub name: String,
    pub message: String,
}

impl Report {
    pub fn new(name: &str, reason: Reason, message: String) -> Self {
        Self {
            name: name.to_owned(),
            verdict: reason.verdict(),
            reason,
            message,
            counted: Vec::new(),
            not_counted: Vec::new(),
        }
    }

    /// Whether `--wait` ends with this report.
    pub fn is_final(&self) -> bool {
        matches!(self.reason, Reason::MajorityRemains | Reason::TooFewServers)
    }

    pub fn text(&self) -> String {
        let (name, message) = (escape(&self.name), escape(&self.message));
        let mut text = match self.verdict {
            Verdict::Yes => format!("The cluster can lose {name}: {message}.\n"),
            Verdict::No => format!("The cluster cannot lose {name}: {message}.\n"),
            Verdict::Unknown => {
                format!("Whether the cluster can lose {name} is unknown: {message}.\n")
            }
        };

        for voter in &self.not_counted {
            let (name, message) = (escape(&voter.name), escape(&voter.message));
            text += &format!("{name} does not count, because {message}.\n");
        }
        text
    }
}
