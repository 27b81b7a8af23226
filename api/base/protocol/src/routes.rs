//! The table of routes, with their methods, query parameters, request bodies and answers.

use crate::*;
use Answer::{File, Json, Lines};
use ParameterType::{Flag, Number, Text};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::Value;

/// The start of every route's path.
pub const PREFIX: &str = "/reckon/v1/";
/// The segment of a route's path that stands for a name or an id.
pub const NAME_SEGMENT: &str = "{name}";

/// Every route. `apiserver::filters::own_routes` has the rights that each needs.
#[rustfmt::skip]
pub const ROUTES: &[Route] = &[
    route("GET", "history", "List an object's changes, or find a request's outcome", &[Json(of::<HistoryPage>), Json(of::<RequestOutcome>)]).query(&[
        RESOURCE,
        NAMESPACE,
        NAME,
        LIMIT,
        BEFORE,
        optional("id", Text, "A request's Audit-Id, instead of an object."),
    ]),
    route("GET", "changes", "Search history", &[Json(of::<ChangePage>), Lines(of::<FollowLine>)]).query(SEARCH),
    route("GET", "objects", "Find objects of any kind by name, deleted ones included", &[Json(of::<FoundObjects>)]).query(&[
        required("text", Text, "A part of the name, or an object as kubectl takes it or history prints it, such as `deploy/web`."), NAMESPACE,
    ]),
    route("GET", "yaml", "Get an object as `reckon get -o yaml` prints it, with a Secret's values masked", &[Json(of::<ObjectYaml>)]).query(&[
        required("resource", Text, "The object's resource."),
        NAMESPACE,
        required("name", Text, "The object's name."),
        AT,
        optional("managedFields", Flag, "Keeps the managed fields."),
    ]),
    route("GET", "node-requests", "Get what the pods on a node request, as the scheduler counts it", &[Json(of::<NodeRequests>)]).query(&[
        required("name", Text, "The node's name."), NAMESPACE, AT,
    ]),
    route("GET", "why", "Explain an object", &[Json(of::<Chain>)]).query(&[
        required("resource", Text, "The object's resource."),
        NAMESPACE,
        required("name", Text, "The object's name."),
        optional("revision", Number, "The change to explain. The default is the creation."),
        optional("state", Flag, "Adds the object's present state."),
        optional("diagnose", Flag, "Adds the symptom and the changes behind it."),
        AT,
        optional("showSecrets", Flag, "`false` masks the values of Secrets everywhere, and `true` shows them. By default, only `chain` has them."),
    ]),
    route("GET", "faults", "List all that is unhealthy, grouped by root", &[Json(of::<Faults>)]).query(&[
        NAMESPACE, AT,
        optional("affectedBy", Number, "Only the new faults of this event's objects, and of what depends on them."),
        optional("alsoBy", Text, "With `affectedBy`: up to 200 further events, separated by commas."),
        optional("baseline", Number, "With `affectedBy`: the revision to compare with. The default is the one before that event."),
        optional("probes", Flag, "With `affectedBy`: also give `probeSeconds`."),
    ]),
    route("GET", "health", "Show the health of workloads and nodes over time", &[Json(of::<HealthPage>)]).query(&[
        NAMESPACE, FROM, TO, optional("skip", Number, "The number of objects on the pages before. Deprecated: use `continue`.").deprecated(),
        optional("continue", Text, "Where the page begins, as the page before has said. It replaces `skip`."),
    ]),
    route("GET", "rights", "List a user's rights, and who granted them", &[Json(of::<Rights>)]).query(&[
        required("user", Text, "The user's name."), optional("group", Text, "A group of the user. It may be repeated."), NAMESPACE, AT,
    ]),
    route("GET", "holders", "List who held a role or a right in a period", &[Json(of::<Holders>)]).query(&[
        optional("role", Text, "The name of a Role or a ClusterRole."),
        optional("verb", Text, "With `resource`: the right, as one verb or as several with commas, of which any counts. Without a role or a right, the administrators are listed."),
        optional("resource", Text, "The resource of the right, such as `secrets` or `apps/deployments`."),
        optional("subresource", Text, "The subresource of the right, such as `exec`."),
        NAMESPACE,
        optional("since", Text, "The period's first revision or RFC 3339 time. The default is `until`."),
        optional("until", Text, "Its last revision or time. The default is now."),
    ]),
    route("POST", "plan", "Show what a change would do", &[Json(of::<Plan>)]).body(of::<PlanRequest>).query(&[
        NAMESPACE,
        optional("fieldManager", Text, "The owner of the applied fields."),
        optional("fieldValidation", Text, "`Ignore`, `Warn` or `Strict`."),
        optional("force", Flag, "Takes over other managers' fields."),
    ]),
    route("GET", "effects", "List what an event caused", &[Json(of::<Effects>)]).query(&[
        required("revision", Number, "A revision of the event."),
        LIMIT,
        NAMESPACE,
    ]),
    route("GET", "diff", "Compare two moments", &[Json(of::<DiffPage>)]).query(&[
        FROM,
        TO,
        RESOURCE,
        NAMESPACE,
        optional("name", Text, "The object's name. Without `resource`, the objects of every kind that have it."),
        optional("allNamespaces", Flag, "With `resource` and `name`: an empty `namespace` stands for all, and not for `default`."),
        optional("form", Text, "How an item has its two versions: as `json`, which is the default, as `yaml`, or `none`."),
        optional("observed", Flag, "Also compares status and observed kinds."),
        optional("managedFields", Flag, "Also compares managed fields."),
        SHOW_SECRETS,
        LIMIT,
        CONTINUE,
    ]),
    route("GET", "blame", "Find the origin of an object's fields", &[Json(of::<Blame>)]).query(&[
        required("resource", Text, "The object's resource."),
        NAMESPACE,
        required("name", Text, "The object's name."),
        AT,
        SHOW_SECRETS,
    ]),
    route("GET", "replay", "Replay the controllers' rounds", &[Lines(of::<ReplayLine>)]).query(&[
        FROM,
        TO,
        optional("controller", Text, "Shows this controller's decisions."),
        optional("breakOn", Text, "Stops at a decision about this `KIND/NAME`."),
        NAMESPACE,
        optional("verbose", Flag, "Shows every decision."),
        SHOW_SECRETS,
    ]),
    route("GET", "events", "List the log's events", &[Json(of::<EventPage>)]).query(&[
        optional("from", Number, "The first revision."),
        optional("to", Number, "The last revision."),
        LIMIT,
    ]),
    route("GET", "chain", "List events as the digest covers them", &[Json(of::<ChainPage>)]).query(&[AFTER]),
    route("GET", "resource", "Resolve a resource's name", &[Json(of::<Resource>)]).query(&[
        required("resource", Text, "A plural, kind or short name."),
        NAMESPACE,
        AT,
    ]),
    route("GET", "revision", "Get the cluster's revision", &[Json(of::<Revision>)]).query(&[
        optional("cluster", Flag, "Adds the cluster's name."),
        optional("parse", Text, "A moment as people type it. A time without an offset is in UTC. One in the future is refused."),
    ]),
    route("GET", "openapi.json", "Get this document", &[Json(of::<Value>)]),
    route("POST", "apply", "Apply manifests as one event", &[Json(of::<ApplyResult>)]).body(of::<ApplyRequest>).query(&[
        NAMESPACE,
        optional("fieldManager", Text, "The owner of the applied fields."),
        optional("fieldValidation", Text, "`Ignore`, `Warn` or `Strict`."),
        optional("force", Flag, "Takes over other managers' fields."),
        optional("dryRun", Text, "`All` writes nothing."),
    ]),
    route("POST", "restore", "Restore objects from history", &[Json(of::<RestoreResult>), Lines(of::<RestoreLine>)])
        .body(of::<RestoreRequest>).query(&[NAMESPACE, LINES, MASK_SECRETS]),
    route("POST", "restore/upload", "Restore objects from a backup", &[Json(of::<RestoreResult>), Lines(of::<RestoreLine>)])
        .body(of::<RestoreRequest>).query(&[LINES, MASK_SECRETS]),
    route("GET", "backup/base", "Download a page of a base", &[File, Json(of::<NoFile>)]).query(&[CONTINUE, FORMAT]),
    route("GET", "backup/events", "Download a segment of events", &[File, Json(of::<NoEvents>)]).query(&[AFTER, FORMAT]),
    route("GET", "backup/keys", "Download the encrypted keyring", &[File, Json(of::<NoFile>)]).query(&[AFTER]),
    route("GET", "backup/recovery", "Download the encrypted recovery bundles", &[File, Json(of::<NoFile>)]).query(&[AFTER]),
    route("POST", "recovery-key", "Set the recovery key", &[Json(of::<NewRecoveryKey>)]).body(of::<RecoveryKeyRequest>).query(&[
        optional("force", Flag, "Replaces the key even if backups then lose a key that no reachable server has."),
        optional("verified", Flag, "The caller has opened a backup with the cluster's key, which then counts as collected unless a member still has its file."),
    ]),
    route("GET", "retention", "Get the retention policy", &[Json(of::<RetentionReport>)]),
    route("POST", "retention", "Change the retention policy", &[Json(of::<RetentionReport>)]).body(of::<RetentionRequest>),
    route("GET", "usage", "Show what takes the space of history", &[Json(of::<UsageReport>)]).query(&[LIMIT]),
    route("GET", "holds", "List the holds", &[Json(of::<HoldList>)]),
    route("POST", "holds", "Set a hold", &[Json(of::<NewHold>)]).body(of::<HoldRequest>).creates(),
    route("DELETE", "holds/{name}", "Release a hold", &[Json(of::<ReleasedHold>)]),
    route("POST", "clock", "Set the cluster's time to the servers' wall clocks", &[Json(of::<ClockCorrection>)]).body(of::<ClockRequest>),
    route("POST", "source-audit", "Give a mirror an audit.k8s.io/v1 EventList of its source", &[Json(of::<AuditReceipt>)]).body(of::<AuditBatch>),
    route("POST", "source-admission", "Tell a mirror of a write that its source is admitting", &[Json(of::<crate::AdmissionReview>)]).body(of::<crate::AdmissionReview>),
    route("GET", "status", "Get this server's state", &[Json(of::<Status>)]),
    route("GET", "verify", "Check this server's digests", &[Lines(of::<VerifyLine>)]).query(&[
        optional("after", Number, "A checkpoint's revision. Only later events are checked."),
        optional("digest", Text, "That checkpoint's digest. Required with `after`."),
    ]),
    route("GET", "checkpoint", "Sign the present digest", &[Json(of::<Checkpoint>)]),
    route("GET", "members", "List the members", &[Json(of::<MemberList>)]).query(&[
        optional("events", Flag, "Adds the servers' latest events."),
    ]),
    route("POST", "members", "Invite a server", &[Json(of::<NewMember>)]).body(of::<MemberRequest>).creates(),
    route("POST", "members/transfer-leader", "Transfer leadership", &[Json(of::<MemberList>)]).body(of::<TransferRequest>),
    route("GET", "members/{name}/history", "List a member's changes", &[Json(of::<HistoryPage>)]).query(&[LIMIT, BEFORE]),
    route("POST", "members/{name}/promote", "Make a learner a voter", &[Json(of::<MemberList>)]),
    route("POST", "members/{name}/remove", "Remove a server", &[Json(of::<MemberList>)]).query(&[
        optional("force", Flag, "Removes even the last reachable server that has the CA's key or the key of the Secrets."),
    ]),
    route("GET", "upgrade", "Get the format level and what each member supports", &[Json(of::<UpgradeStatus>)]),
    route("POST", "upgrade/finish", "Raise the format level, which rules out a rollback", &[Json(of::<FinishedUpgrade>)]),
    route("GET", "tokens", "List the join tokens", &[Json(of::<TokenList>)]),
    route("POST", "tokens", "Create a join token", &[Json(of::<NewToken>)]).body(of::<TokenRequest>).creates(),
    route("DELETE", "tokens/{name}", "Delete a join token", &[Json(of::<Deleted>)]),
    route("POST", "certificates", "Sign a user's key", &[Json(of::<NewCertificate>)]).body(of::<CertificateRequest>).creates(),
    route("GET", "token-keys", "List the token keys", &[Json(of::<TokenKeyList>)]),
    route("POST", "token-keys/rotate", "Replace the token keys", &[Json(of::<RotatedTokenKeys>)]),
    route("DELETE", "token-keys/{name}", "Retire a token key", &[Json(of::<Deleted>)]),
    route("GET", "revocations", "List the revocations", &[Json(of::<RevocationList>)]),
    route("POST", "revocations", "Revoke certificates", &[Json(of::<NewRevocation>)]).body(of::<RevocationRequest>).creates(),
    route("GET", "encryption", "Get the state of the encryption", &[Json(of::<Encryption>)]),
    route("POST", "encryption/enable", "Encrypt Secrets", &[Json(of::<Encryption>)]),
    route("POST", "encryption/rotate", "Start a new generation of keys", &[Json(of::<Encryption>)]),
    route("POST", "shred", "Destroy the keys of a Secret's past", &[Json(of::<Shredded>)]).query(&[
        required("namespace", Text, "The Secret's namespace."),
        required("name", Text, "The Secret's name."),
        optional("force", Flag, "Shreds even if history has no such Secret."),
    ]),
    route("GET", "ca", "Get the CA bundle", &[Json(of::<Authority>)]),
    route("POST", "join", "Join a server or a node", &[Json(of::<JoinedServer>), Json(of::<JoinedNode>)]).body(of::<JoinRequest>),
    route("GET", "servers", "List the voters", &[Json(of::<ServerList>)]),
];

/// The parameters of a search, which refuses all others.
#[rustfmt::skip]
pub const SEARCH: &[Parameter] = &[
    RESOURCE,
    NAMESPACE,
    NAME,
    optional("since", Text, "Only changes at or after this revision or RFC 3339 time."),
    optional("until", Text, "Only changes at or before this revision or time."),
    BEFORE,
    optional("user", Text, "Only changes by this user, controller or node."),
    optional("byUsers", Flag, "Only users' own changes: not the deletions that follow from them, and not the servers' events."),
    optional("credential", Text, "Only the requests that were made with the certificate or token of this id, such as `JTI=…`."),
    optional("verb", Text, "Only these verbs, separated by commas."),
    optional("labelSelector", Text, "Only objects with these labels before or after the change."),
    optional("field", Text, "Only changes to this field."),
    optional("commit", Text, "Only what Argo CD or Flux changed in a sync of this commit, or of this version of a chart or an artifact."),
    optional("unfold", Flag, "Lists routine changes instead of counting them."),
    SHOW_SECRETS,
    optional("summarize", Flag, "Also folds programs' routine writes, and names Helm's operations."),
    optional("access", Flag, "Also lists accesses and refusals, as their verbs do."),
    optional("happened", Flag, "Compares `since` and `until` with the time at which each record happened, and not with the time of its writing."),
    optional("objects", Flag, "Adds the whole object to each change."),
    optional("order", Text, "`newest` or `oldest` first."),
    LIMIT,
    CONTINUE,
    optional("follow", Flag, "Streams pages as changes happen."),
    optional("timeout", Text, "The time allowed for the request, such as `30s`."),
    optional("pretty", Flag, "Indents the answer."),
];

const MASK_SECRETS: Parameter = optional("maskSecrets", Flag, "Masks the values of Secrets.");
const RESOURCE: Parameter = optional(
    "resource",
    Text,
    "A plural, kind or short name, such as `apps/deployments`.",
);
const NAMESPACE: Parameter = optional(
    "namespace",
    Text,
    "The namespace, in which the request is also authorized.",
);
const AT: Parameter = optional(
    "at",
    Text,
    "A revision or an RFC 3339 time. The default is now.",
);
const NAME: Parameter = optional("name", Text, "The object's name.");
const LIMIT: Parameter = optional("limit", Number, "The most items to return.");
const CONTINUE: Parameter = optional("continue", Text, "The token from the previous page.");
const SHOW_SECRETS: Parameter = optional(
    "showSecrets",
    Flag,
    "Shows the values of Secrets instead of masking them.",
);
const BEFORE: Parameter = optional("before", Number, "Only changes before this revision.");
const FROM: Parameter = optional(
    "from",
    Text,
    "The first moment: a revision or an RFC 3339 time.",
);
const TO: Parameter = optional("to", Text, "The last moment. The default is now.");
const AFTER: Parameter = optional("after", Number, "The last revision that the caller has.");
const FORMAT: Parameter = optional(
    "format",
    Number,
    "The newest file format that the caller reads: 2 or more. The files have format 2.",
);
const LINES: Parameter = optional("lines", Flag, "Streams the progress.");

/// A method on a path.
pub struct Route {
    /// In capitals.
    pub method: &'static str,
    /// Below [`PREFIX`].
    pub path: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) query: &'static [Parameter],
    pub(crate) body: Option<SchemaOf>,
    pub(crate) code: u16,
    /// The request chooses among several.
    pub(crate) answers: &'static [Answer],
}

/// A query parameter.
pub struct Parameter {
    /// As it is written in the query.
    pub name: &'static str,
    pub(crate) of_type: ParameterType,
    pub(crate) is_required: bool,
    pub(crate) is_deprecated: bool,
    pub(crate) description: &'static str,
}

impl Parameter {
    const fn deprecated(self) -> Self {
        Self {
            is_deprecated: true,
            ..self
        }
    }
}

pub(crate) enum ParameterType {
    Text,
    Number,
    Flag,
}

pub(crate) enum Answer {
    Json(SchemaOf),
    /// One JSON value on each line.
    Lines(SchemaOf),
    File,
}

type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

fn of<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    generator.subschema_for::<T>()
}

const fn route(
    method: &'static str,
    path: &'static str,
    summary: &'static str,
    answers: &'static [Answer],
) -> Route {
    Route {
        method,
        path,
        summary,
        query: &[],
        body: None,
        code: 200,
        answers,
    }
}

impl Route {
    const fn query(self, query: &'static [Parameter]) -> Self {
        Self { query, ..self }
    }

    const fn body(self, body: SchemaOf) -> Self {
        Self {
            body: Some(body),
            ..self
        }
    }

    const fn creates(self) -> Self {
        Self { code: 201, ..self }
    }
}

const fn optional(
    name: &'static str,
    of_type: ParameterType,
    description: &'static str,
) -> Parameter {
    Parameter {
        name,
        of_type,
        is_required: false,
        is_deprecated: false,
        description,
    }
}

const fn required(
    name: &'static str,
    of_type: ParameterType,
    description: &'static str,
) -> Parameter {
    Parameter {
        is_required: true,
        ..optional(name, of_type, description)
    }
}
