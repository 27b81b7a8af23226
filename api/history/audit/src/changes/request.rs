//! Parses the query parameters of a search, apart from its range.

use super::field::FieldPath;
use super::filter::Filter;
use super::period::Period;
use crate::query::{kind, number};
use crate::viewer::Viewer;
use apiserver::request::RequestContext;
use eventstore::{Facts, Text};
use eventstore_disk::Verb;
use protocol::AccessVerb;
use protocol::routes::SEARCH;
use seams::Order;
use types::error::StatusError;
use types::selector::LabelSelector;

const DEFAULT_LIMIT: u64 = 100;
const MAX_LIMIT: u64 = 1_000;
/// As in git.
const MIN_HASH_DIGITS: usize = 4;
const MAX_COMMIT_BYTES: usize = 256;

pub(super) struct Search {
    pub filter: Filter,
    pub order: Order,
    /// The most items in a page.
    pub limit: usize,
    pub follow: bool,
    pub show_secrets: bool,
    /// Whether each item includes the whole object.
    pub objects: bool,
    /// Whether each item names the manager of Argo CD or Flux that made it.
    pub managers: bool,
    /// Whether changes whose versions have been pruned are listed too.
    pub lists_pruned: bool,
    pub period: Period,
}

impl Search {
    pub fn parse(call: &RequestContext) -> Result<Self, StatusError> {
        let query = &call.query;
        // A misspelled filter is refused, because ignoring it would answer another question.
        let known = Vec::from_iter(SEARCH.iter().map(|parameter| parameter.name));
        if let Some(unknown) = query.names().find(|name| !known.contains(name)) {
            return Err(StatusError::bad_request(format!(
                "unknown parameter {unknown:?}; the parameters are {}",
                known.join(", ")
            )));
        }
        let follow = query.flag("follow");
        let order = match (query.text("order"), follow) {
            ("oldest", _) | ("", true) => Order::Ascending,
            ("newest" | "", false) => Order::Descending,
            ("newest", true) => {
                let message = "follow lists the oldest change first; remove order=newest";
                return Err(StatusError::bad_request(message));
            }
            (other, _) => {
                let message = format!("order must be newest or oldest, not {other:?}");
                return Err(StatusError::bad_request(message));
            }
        };
        // A manager may list a new object only at the end of its sync, when a follower has passed the change.
        if follow && !query.text("commit").is_empty() {
            return Err(StatusError::bad_request(
                "a commit cannot be followed; search for it when its sync has ended",
            ));
        }
        let limit = number(call, "limit")?.filter(|limit| *limit > 0);
        Ok(Self {
            filter: filter(call)?,
            order,
            limit: limit.unwrap_or(DEFAULT_LIMIT).min(MAX_LIMIT) as usize,
            follow,
            show_secrets: query.flag("showSecrets"),
            objects: query.flag("objects"),
            managers: true,
            lists_pruned: true,
            period: Period::default(),
        })
    }

    /// A search for one object, or for one kind in one namespace, is refused if the caller may not read it. A wider one leaves that out.
    pub async fn authorize(&self, viewer: &Viewer) -> Result<(), StatusError> {
        let filter = &self.filter;
        if !filter.access.is_empty()
            && !viewer.audits(filter.namespace.as_deref().unwrap_or_default())
        {
            let why = "the history of access needs the right to get history/all in the API group reckon.dev, as the ClusterRole reckon:auditor has";
            return Err(StatusError::forbidden("", "", "", why));
        }
        match (filter.key(), &filter.resource, &filter.namespace) {
            (Some(key), ..) => viewer.require(&key).await,
            (_, Some(resource), Some(namespace)) => {
                viewer.require_collection(resource, namespace).await
            }
            _ => Ok(()),
        }
    }
}

fn filter(call: &RequestContext) -> Result<Filter, StatusError> {
    let query = &call.query;
    let given = |name: &str| Some(query.text(name)).filter(|text| !text.is_empty());
    let kind = given("resource").map(|_| kind(call)).transpose()?;
    let namespace = match kind {
        Some(kind) if !kind.namespaced => Some(""),
        _ => given("namespace"),
    };
    let verbs = query.all("verb").flat_map(|verbs| verbs.split(','));
    let (mut changes, mut access) = (Vec::new(), Vec::new());
    for verb in verbs.filter(|verb| !verb.is_empty()) {
        match AccessVerb::SEARCHED
            .into_iter()
            .find(|known| known.as_str().eq_ignore_ascii_case(verb))
        {
            Some(verb) => access.push(verb),
            None => changes.push(parse_verb(verb)?),
        }
    }
    if changes.is_empty() && access.is_empty() {
        changes = Verb::ALL.into();
    }
    if query.flag("access") && access.is_empty() {
        access = AccessVerb::SEARCHED.into();
    }
    if !access.is_empty() && given("labelSelector").or(given("field")).is_some() {
        return Err(StatusError::bad_request(
            "accesses cannot be searched by labels or by a field",
        ));
    }
    if !access.is_empty() && given("commit").is_some() {
        return Err(StatusError::bad_request(
            "accesses cannot be searched by a commit",
        ));
    }
    let labels = given("labelSelector").map(LabelSelector::parse).transpose();
    let labels = labels
        .map_err(|error| StatusError::bad_request(format!("invalid label selector: {error}")))?;
    let field = given("field").map(FieldPath::parse).transpose()?;
    // These ask for changes that folding would hide.
    let asks_for_folded = given("user").or(given("credential")).is_some()
        || field.as_ref().is_some_and(FieldPath::is_in_status);
    Ok(Filter {
        resource: kind.map(|kind| kind.resource().into()),
        namespace: namespace.map(Into::into),
        name: given("name").map(Into::into),
        user: given("user").map(Into::into),
        by_users: query.flag("byUsers"),
        credential: given("credential").map(parse_credential).transpose()?,
        verbs: changes,
        access,
        summarize: query.flag("summarize"),
        labels,
        field,
        commit: given("commit").map(parse_commit).transpose()?,
        unfold: query.flag("unfold") || asks_for_folded,
    })
}

/// A bare id would match nothing, and look like an answer.
fn parse_credential(text: &str) -> Result<Text, StatusError> {
    if text.contains('=') && text.len() <= Facts::MAX_CREDENTIAL_BYTES {
        return Ok(text.into());
    }
    Err(StatusError::bad_request(format!(
        "invalid credential: give an id of at most {} bytes as history shows it, such as JTI=… for a token or X509SHA256=… for a certificate",
        Facts::MAX_CREDENTIAL_BYTES
    )))
}

fn parse_commit(text: &str) -> Result<String, StatusError> {
    if text.len() > MAX_COMMIT_BYTES {
        return Err(StatusError::bad_request(format!(
            "the commit is longer than {MAX_COMMIT_BYTES} bytes; give a hash or a chart's version"
        )));
    }

    let problem = if text.contains("..") {
        "it is a range; give the revision that was synced, which is the range's end".to_owned()
    } else if !text.bytes().all(|it| it.is_ascii_graphic()) {
        "give a hash such as 4f2a9c1, or a chart's version such as 1.2.3".to_owned()
    } else if text.len() < MIN_HASH_DIGITS && text.bytes().all(|it| it.is_ascii_hexdigit()) {
        format!("give at least {MIN_HASH_DIGITS} digits of the hash")
    } else {
        return Ok(text.to_owned());
    };
    Err(StatusError::bad_request(format!(
        "invalid commit {text:?}: {problem}"
    )))
}

pub fn parse_verb(text: &str) -> Result<Verb, StatusError> {
    let verb = Verb::ALL
        .into_iter()
        .find(|verb| verb.name().eq_ignore_ascii_case(text));
    verb.ok_or_else(|| {
        StatusError::bad_request(format!(
            "unknown verb {text:?}; history records create, update, patch and delete, and the accesses read, exec, attach, portforward, issue and denied"
        ))
    })
}
