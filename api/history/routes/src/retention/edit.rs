//! Checks a request to change the policy, and applies it to a policy.

use apiserver::request::RequestContext;
use apiserver::response::past_error;
use bytesize::ByteSize;
use eventstore::{Retain, Retention, RetentionPolicy, Text};
use protocol::RetentionRequest;
use protocol::retention_syntax as syntax;
use replica::retention::defaults;
use std::collections::BTreeMap;
use types::error::StatusError;

/// A smaller bound is most likely a size without its unit.
const MAX_BYTES_MIN: u64 = 1 << 20;

pub(super) struct Edit {
    base: Option<RetentionPolicy>,
    all: Option<Retain>,
    resources: BTreeMap<Text, Retain>,
    renewals: Option<Retain>,
    /// 0 switches it off, as for the budget.
    max_bytes: Option<u64>,
    namespace_bytes_per_hour: Option<u64>,
}

impl Edit {
    pub fn of(call: &RequestContext, asked: &RetentionRequest) -> Result<Self, StatusError> {
        let nothing = RetentionRequest {
            dry_run: asked.dry_run,
            ..RetentionRequest::default()
        };
        if *asked == nothing {
            return Err(StatusError::bad_request("the request changes no setting"));
        }
        if let Some(bytes @ 1..MAX_BYTES_MIN) = asked.max_bytes {
            return Err(StatusError::bad_request(format!(
                "a size bound of {} is too small: the least is {}",
                ByteSize(bytes),
                ByteSize(MAX_BYTES_MIN)
            )));
        }
        let parse = |text: &str| syntax::parse(text).map_err(StatusError::bad_request);
        let mut resources = BTreeMap::new();
        for (word, keep) in &asked.resources {
            let resource = resolve(call, word)?;
            if resources.insert(resource.clone(), parse(keep)?).is_some() {
                let message = format!("the resource {resource} is given twice");
                return Err(StatusError::bad_request(message));
            }
        }
        let base = asked.defaults.then(|| defaults::policy(call.replica()));
        Ok(Self {
            base: base.transpose().map_err(StatusError::service_unavailable)?,
            all: asked.all.as_deref().map(parse).transpose()?,
            resources,
            renewals: asked.renewals.as_deref().map(parse).transpose()?,
            max_bytes: asked.max_bytes,
            namespace_bytes_per_hour: asked.namespace_bytes_per_hour,
        })
    }

    pub fn apply(&self, present: Option<&RetentionPolicy>) -> Result<RetentionPolicy, StatusError> {
        let mut policy = self.base.as_ref().or(present).cloned().unwrap_or_default();
        let size = |given: Option<u64>, old: Option<u64>| given.or(old).filter(|bytes| *bytes > 0);
        policy.all = self.all.unwrap_or(policy.all);
        policy.resources.extend(self.resources.clone());
        policy.resources.retain(|_, keep| *keep != Retain::Forever);
        policy.renewals = self.renewals.unwrap_or(policy.renewals);
        policy.max_bytes = size(self.max_bytes, policy.max_bytes);
        policy.namespace_bytes_per_hour = size(
            self.namespace_bytes_per_hour,
            policy.namespace_bytes_per_hour,
        );
        if policy.resources.len() > Retention::MAX_RESOURCES {
            return Err(StatusError::bad_request(format!(
                "at most {} resources can have a retention of their own",
                Retention::MAX_RESOURCES
            )));
        }
        Ok(policy)
    }
}

/// The stored name of a resource. One that the policy names stays known after its definition has left history.
fn resolve(call: &RequestContext, word: &str) -> Result<Text, StatusError> {
    let (catalogs, view) = (call.api.catalogs(), call.replica().view());
    let find = |catalog: &kinds::catalog::Catalog| {
        let kind = catalog.by_resource(word).or_else(|| catalog.by_word(word));
        kind.map(|kind| Text::from(kind.resource()))
    };
    let policy = view.settings.policy.as_ref();
    if policy.is_some_and(|policy| policy.resources.contains_key(word)) {
        return Ok(word.into());
    }
    if let Some(resource) = find(&catalogs.current()) {
        return Ok(resource);
    }
    let with_deleted = catalogs.with_deleted().map_err(past_error)?;
    find(&with_deleted).ok_or_else(|| {
        StatusError::bad_request(format!(
            "no resource is or was called {word:?}: see 'kubectl api-resources'"
        ))
    })
}
