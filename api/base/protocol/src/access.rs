//! Who accessed something, and which rights a user has.

use crate::open_enum::open_enum;
use crate::{Change, Coverage, Key, LogEvent, Unseen};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

open_enum! {
    /// A kind of access. A `gap` stands for records that were lost.
    AccessVerb {
        Read = "read",
        Exec = "exec",
        Attach = "attach",
        Portforward = "portforward",
        Issue = "issue",
        Denied = "denied",
        Gap = "gap",
    }
}

impl AccessVerb {
    /// The verbs of a search for all accesses.
    pub const SEARCHED: [Self; 6] = [
        Self::Read,
        Self::Exec,
        Self::Attach,
        Self::Portforward,
        Self::Issue,
        Self::Denied,
    ];
}

/// One access, or the repeats of one. It is also the stored form, so a new field needs a default.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct AccessRecord {
    /// What was done.
    pub verb: AccessVerb,
    /// The route, container or credential, for people.
    pub detail: String,
    /// The number of accesses. For a gap, the number of lost ones, or 0 if that is unknown.
    pub count: u64,
    /// The time of the first, in RFC 3339.
    pub first: String,
    /// The time of the last.
    pub last: String,
    /// The server that recorded it.
    pub server: String,
    /// Present for a refusal, from format level 10.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<Refusal>,
}

open_enum! {
    /// The stage that refused a request. `handler` stands for a route's own checks.
    RefusedBy {
        Authentication = "authentication",
        Impersonation = "impersonation",
        Authorization = "authorization",
        Admission = "admission",
        Handler = "handler",
    }
}

/// What a refused request asked for, whether or not that exists. It is also the stored form.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Refusal {
    /// The response's status code.
    pub code: u16,
    /// The stage.
    pub by: RefusedBy,
    /// The request's verb, such as `list`.
    pub verb: String,
    /// Such as `apps/deployments`. Empty for a path that is no resource.
    pub resource: String,
    /// Such as `exec`, or empty.
    pub subresource: String,
    /// Empty for the cluster's scope.
    pub namespace: String,
}

/// A user's rights at a moment.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Rights {
    /// The moment.
    pub revision: u64,
    /// The groups that the user is taken to have.
    pub groups: Vec<String>,
    /// The certificates, then the ClusterRoleBindings, then the RoleBindings.
    pub items: Vec<Grant>,
    /// What the list may lack, for people.
    pub notes: Vec<String>,
    /// The revocations of the user's certificates up to the moment, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub revocations: Vec<RevocationNote>,
    /// The newest tokens and certificates that the user has issued up to the moment. They outlast the user's own rights.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub issued: Vec<Change>,
    /// What was searched.
    pub coverage: Coverage,
    /// What the answer could not see.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unseen: Vec<Unseen>,
}

/// Who revoked a certificate, and when.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RevocationNote {
    /// Such as `user/ann` or `serial/1f`.
    pub target: String,
    /// In RFC 3339.
    pub time: String,
    /// The user's name.
    pub by: String,
    /// As that user gave it.
    pub reason: String,
}

/// Who held a role or a right in a period.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Holders {
    /// The revision at the period's start.
    pub from: u64,
    /// The revision at its end.
    pub to: u64,
    /// By subject, and then in the order of their grants.
    pub items: Vec<Holding>,
    /// What the answer leaves out.
    pub unseen: Vec<Unseen>,
    /// What was searched.
    pub coverage: Coverage,
    /// For people: the right names a resource or a subresource that is not known.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// One subject's unbroken time with the role or the right, through one binding or certificate.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Holding {
    /// `User`, `Group` or `ServiceAccount`.
    pub subject_kind: String,
    /// A service account's is `NAMESPACE/NAME`.
    pub subject_name: String,
    /// Null for a certificate.
    pub binding: Option<Key>,
    /// The binding's role.
    pub role: Option<Key>,
    /// The certificate that puts the user into a group that holds it, for people.
    pub certificate: Option<String>,
    /// The event that gave it. Null if that has been pruned, or came before a mirror or an import.
    pub granted: Option<LogEvent>,
    /// When it ended, in RFC 3339. Null if it lasted to the period's end.
    pub ended: Option<String>,
    /// The user or the controller that ended it. Null also if a certificate expired.
    pub ended_by: Option<String>,
}

/// A binding or a certificate that gives a user rights.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Grant {
    /// Null for a certificate.
    pub binding: Option<Key>,
    /// The binding's role.
    pub role: Option<Key>,
    /// How it names the user, such as `Group "dev"`.
    pub subject: String,
    /// What it allows, for people.
    pub rules: Vec<String>,
    /// The event that added the subject. Null if it has been pruned, or came before a mirror or an import.
    pub granted: Option<LogEvent>,
    /// The last change of the role's rules, if it came later.
    pub rules_changed: Option<LogEvent>,
    /// Present if it is a certificate that had been revoked, and so gave no rights.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revoked: Option<RevocationNote>,
}
