//! What a user asks of a replay, and its resolution into a range of revisions and a selection of decisions.

use archive::Moment;
use eventstore::{Key, Time};
use eventstore_disk::{ReadError, Store, TimeBound};
use kinds::catalog::Catalog;
use reconcilers::{Config, Decision};
use std::ops::RangeInclusive;
use types::error::StatusError;

#[derive(Clone, Debug, Default)]
pub struct Request {
    /// A revision or an RFC 3339 time. None: the start of the retained history.
    pub from: Option<String>,
    /// The same. None: the last event.
    pub to: Option<String>,
    pub controller: Option<String>,
    /// `KIND/NAME`, as kubectl takes it.
    pub break_on: Option<String>,
    /// Of `break_on`. None: `default`.
    pub namespace: Option<String>,
    /// Show every decision, if neither a controller nor a breakpoint selects some.
    pub verbose: bool,
    pub show_secrets: bool,
}

/// The decisions to show, beside those that differ. It never limits what is compared.
pub(super) struct Selection {
    controller: Option<&'static str>,
    pub breakpoint: Option<Key>,
    verbose: bool,
}

impl Request {
    pub(super) fn range(
        &self,
        store: &Store,
        now: Time,
    ) -> Result<RangeInclusive<u64>, StatusError> {
        let last = store.view().revision;
        // The last revision at or before a moment, or the first from a time on.
        let resolve = |name: &str, text: &str, bound: TimeBound| {
            let moment = Moment::parse(Some(text));
            match moment.map_err(|error| StatusError::bad_request(format!("{name}: {error}")))? {
                Moment::Revision(revision) if revision > last => {
                    Err(StatusError::bad_request(format!(
                        "{name}: revision {revision} is in the future; the history ends at revision {last}"
                    )))
                }
                Moment::Revision(revision) => Ok(revision),
                Moment::End => Ok(last),
                Moment::Time(time) => match store.find_time(bound, time, now) {
                    Ok(revision) => {
                        Ok(revision.unwrap_or(0) + u64::from(bound == TimeBound::Before))
                    }
                    Err(ReadError::Compacted { asked, .. }) => Ok(asked),
                    Err(error) => Err(apiserver::response::past_error(error)),
                },
            }
        };
        let from = self
            .from
            .as_deref()
            .map(|text| resolve("from", text, TimeBound::Before))
            .transpose()?;
        let to = self
            .to
            .as_deref()
            .map(|text| resolve("to", text, TimeBound::AtOrBefore))
            .transpose()?;
        // Two times with no event between them give an empty range, which is no mistake.
        if let (Some(from), Some(to)) = (from, to)
            && from > to + 1
        {
            return Err(StatusError::bad_request(format!(
                "from (revision {from}) is after to (revision {to})"
            )));
        }
        let to = to.unwrap_or(last);
        Ok(from.unwrap_or(store.horizon().min(to)).max(1)..=to)
    }

    pub(super) fn selection(&self, catalog: &Catalog) -> Result<Selection, StatusError> {
        let namespace = self.namespace.as_deref().unwrap_or("default");
        let breakpoint = self.break_on.as_deref();
        Ok(Selection {
            controller: self.controller.as_deref().map(controller).transpose()?,
            breakpoint: breakpoint
                .map(|object| key(catalog, object, namespace))
                .transpose()?,
            verbose: self.verbose,
        })
    }
}

impl Selection {
    /// A breakpoint selects the decisions about its object, and those that write it.
    pub fn shows(&self, controller: &str, key: &Key, decision: &Decision) -> bool {
        let concerns = |wanted: &Key| {
            let mut writes = decision.drafts.iter().flat_map(|draft| &draft.writes);
            key == wanted || writes.any(|(written, _)| written == wanted)
        };
        (self.verbose || self.controller.is_some() || self.breakpoint.is_some())
            && self.controller.is_none_or(|wanted| wanted == controller)
            && self.breakpoint.as_ref().is_none_or(concerns)
    }

    /// Most decisions find nothing to do, and do not stop a replay.
    pub fn stops_at(&self, controller: &str, key: &Key, decision: &Decision) -> bool {
        self.breakpoint.is_some()
            && (!decision.drafts.is_empty() || decision.waiting.is_some())
            && self.shows(controller, key, decision)
    }
}

/// Takes a controller's name in the log, or a short form such as `deployment` or `scheduler`.
fn controller(word: &str) -> Result<&'static str, StatusError> {
    let all = reconcilers::all(&Config::default());
    let names = Vec::from_iter(all.iter().map(|each| each.name()));
    let is_named = |name: &&str| {
        let short = name
            .trim_start_matches("default-")
            .trim_start_matches("generic-");
        *name == word || short.trim_end_matches("-controller") == word
    };
    names.iter().copied().find(is_named).ok_or_else(|| {
        StatusError::bad_request(format!(
            "unknown controller {word:?}; use one of {}",
            names.join(", ")
        ))
    })
}

fn key(catalog: &Catalog, object: &str, namespace: &str) -> Result<Key, StatusError> {
    let parts = object.split_once('/');
    let Some((word, name)) = parts.filter(|(_, name)| !name.is_empty() && !name.contains('/'))
    else {
        return Err(StatusError::bad_request(format!(
            "invalid breakpoint {object:?}: expected KIND/NAME, such as deployment/web"
        )));
    };
    let kind = catalog.by_word(word).ok_or_else(|| {
        StatusError::bad_request(format!(
            "unknown resource type {word:?}; run 'kubectl api-resources' to list them"
        ))
    })?;
    let namespace = if kind.namespaced { namespace } else { "" };
    Ok(Key::new(kind.resource(), namespace, name))
}
