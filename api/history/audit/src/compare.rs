//! `GET /reckon/v1/diff`: the objects of a kind, a namespace or the cluster that differ between two moments, in pages.
//!
//! It compares the two states and reads no events, so its cost follows the number of objects and not the time between the moments.

use super::resource::is_known;
use super::viewer::Viewer;
use apiserver::registry::read_at::{Moment, Place};
use apiserver::request::RequestContext;
use apiserver::response::{Reply, unavailable};
use eventstore::{Key, Object, Text};
use kinds::kind::{Kind, Nature};
use kinds::mask;
use protocol::{ChangeType, DiffPage, Difference};
use seams::blocking;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::error::StatusError;

const LIMIT: u64 = 100;
const LIMIT_MAX: u64 = 1_000;
/// Objects read from each side at once.
const CHUNK: usize = 500;
/// A page ends after comparing this many objects, even if none differed.
const COMPARED_MAX: usize = 10_000;
/// A page ends after this many bytes of objects that differ.
const BYTES_MAX: usize = 8 << 20;

/// An object at `from` and at `to`.
type Sides = [Option<Arc<Object>>; 2];

/// How an item has its two versions.
#[derive(Clone, Copy)]
enum Form {
    Json,
    Yaml,
    None,
}

impl Form {
    fn parse(text: &str) -> Result<Self, StatusError> {
        match text {
            "" | "json" => Ok(Self::Json),
            "yaml" => Ok(Self::Yaml),
            "none" => Ok(Self::None),
            other => Err(StatusError::bad_request(format!(
                "form must be json, yaml or none, not {other:?}"
            ))),
        }
    }
}

struct Page<'a> {
    call: &'a RequestContext,
    viewer: &'a Viewer,
    moments: [Moment; 2],
    form: Form,
    limit: usize,
    items: Vec<Difference>,
    compared: usize,
    bytes: usize,
}

/// `?from=[&to=&namespace=&resource=&name=&allNamespaces=&form=&observed=&managedFields=&showSecrets=&limit=&continue=]`
pub async fn serve(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    let (from, to, after) = match call.query.text("continue") {
        "" => (call.query.text("from"), call.query.text("to"), None),
        token => read_token(token)?,
    };
    if from.is_empty() {
        return Err(StatusError::bad_request(
            "from is required: a revision or an RFC 3339 time",
        ));
    }
    let limit = super::query::number(call, "limit")?.unwrap_or(LIMIT);
    let from = Moment::named(call.replica(), from, call.deadline).await?;
    let to = moment_or_now(call, to).await?;
    let mut page = Page {
        call,
        viewer,
        moments: [from, to],
        form: Form::parse(call.query.text("form"))?,
        limit: limit.clamp(1, LIMIT_MAX) as usize,
        items: Vec::new(),
        compared: 0,
        bytes: 0,
    };
    let is_one_object = !call.query.text("name").is_empty()
        && !call.query.text("resource").is_empty()
        && !call.query.flag("allNamespaces");
    let last = if is_one_object {
        page.compare_named().await?;
        None
    } else {
        page.authorize().await?;
        blocking(|| page.fill(after))?
    };
    let [from, to] = page.moments.each_ref().map(Moment::revision);
    let token = last.map(|key| {
        format!(
            "{from},{to},{},{},{}",
            key.resource, key.namespace, key.name
        )
    });
    let kind = match call.query.text("resource") {
        "" => None,
        _ => page.kinds().ok().and_then(|mut it| it.pop_first()),
    };
    let namespace = kind
        .as_ref()
        .map_or(call.query.text("namespace").into(), |(_, kind)| {
            page.namespace_of(kind)
        });
    let mut unseen = [from, to].map(|at| {
        super::unseen::of(
            call,
            viewer,
            kind.as_ref().map(|it| &*it.0),
            &namespace,
            &(at..=at),
        )
    });
    let [earlier, later] = &mut unseen;
    later.retain(|it| !earlier.contains(it));
    let answer = DiffPage {
        from,
        to,
        unseen: unseen.concat(),
        items: page.items,
        token,
    };
    Ok(Reply::json(200, &answer))
}

/// The moment that a query parameter names, or the present if it is empty.
pub async fn moment_or_now(call: &RequestContext, text: &str) -> Result<Moment, StatusError> {
    if !text.is_empty() {
        return Moment::named(call.replica(), text, call.deadline).await;
    }
    let view = call.replica().linearizable(call.deadline).await;
    view.map(Moment::now).map_err(|error| unavailable(&error))
}

/// The revision at the start of a range. A time before the cluster's first event gives 0.
pub async fn start_of_range(call: &RequestContext, text: &str) -> Result<u64, StatusError> {
    let is_before_all = |time| matches!(call.replica().store().revision_at(time), Ok(None));
    if eventstore::Time::parse(text).is_some_and(is_before_all) {
        Ok(0)
    } else {
        Ok(Moment::named(call.replica(), text, call.deadline)
            .await?
            .revision())
    }
}

/// Sorted, because writers reorder fields, and without the generation, which differs whenever anything else does.
fn comparable_yaml(mut object: Value) -> String {
    if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
        metadata.shift_remove("generation");
    }
    encoding::yaml::to_string(&object)
}

/// The token holds both revisions, so that all pages compare the same two states, and the last key that was compared.
fn read_token(token: &str) -> Result<(&str, &str, Option<Key>), StatusError> {
    match token.splitn(5, ',').collect::<Vec<_>>()[..] {
        [from, to, resource, namespace, name] => {
            Ok((from, to, Some(Key::new(resource, namespace, name))))
        }
        _ => Err(StatusError::bad_request(
            "invalid continue token; pass the one that the previous page returned",
        )),
    }
}

impl Page<'_> {
    /// A kind that the query names must be readable. Of all kinds, those that are not are left out.
    async fn authorize(&self) -> Result<(), StatusError> {
        if self.viewer.sees_everything() || self.call.query.text("resource").is_empty() {
            return Ok(());
        }
        for (resource, kind) in self.kinds()? {
            self.viewer
                .require_collection(&resource, &self.namespace_of(&kind))
                .await?;
        }
        Ok(())
    }

    /// Compares the one object that the query names.
    async fn compare_named(&mut self) -> Result<(), StatusError> {
        let (kind, key) = super::query::named(self.call)?;
        self.viewer.require(&key).await?;
        self.compare_object(kind, &key).map(drop)
    }

    /// Compares the objects after a key. Returns the last key compared if the page filled up.
    fn fill(&mut self, after: Option<Key>) -> Result<Option<Key>, StatusError> {
        let namespace = Some(self.call.query.text("namespace")).filter(|name| !name.is_empty());
        let namespace_key = namespace.map(Key::namespace_object);
        let is_one_kind = !self.call.query.text("resource").is_empty();
        let earlier = self.moments[0].revision().min(self.moments[1].revision());
        let view = self.call.replica().view();
        for (resource, kind) in self.kinds()? {
            let place = match &after {
                Some(key) if *resource < *key.resource => continue,
                Some(key) if *resource == *key.resource => {
                    Some((key.namespace.clone(), key.name.clone()))
                }
                _ => None,
            };
            let last = match &namespace_key {
                Some(key) if !is_one_kind && *key.resource == *resource => match place {
                    None if self.viewer.sees(key) => self.compare_object(&kind, key)?,
                    _ => None,
                },
                Some(_) if !is_one_kind && !kind.namespaced => None,
                _ if view.last_change(&resource) <= earlier => None,
                _ if !self
                    .viewer
                    .sees_collection(&resource.as_str().into(), &self.namespace_of(&kind)) =>
                {
                    None
                }
                _ => self.resource(&kind, namespace.filter(|_| kind.namespaced), place)?,
            };
            if last.is_some() {
                return Ok(last);
            }
        }
        Ok(None)
    }

    /// Where the caller must be allowed to list a kind.
    fn namespace_of(&self, kind: &Kind) -> Text {
        let namespace = kind.namespaced.then(|| self.call.query.text("namespace"));
        namespace.unwrap_or_default().into()
    }

    /// The kinds to compare, by resource. A resource that was served at only one of the moments is included.
    fn kinds(&self) -> Result<BTreeMap<String, Kind>, StatusError> {
        let catalogs = self
            .moments
            .each_ref()
            .map(|moment| self.call.api.catalogs().at(moment.revision()));
        let word = self.call.query.text("resource");
        let entry = |kind: &Kind| (kind.resource(), kind.clone());
        if word.is_empty() {
            let observed = self.call.query.flag("observed");
            let all = catalogs.iter().flat_map(|catalog| catalog.stored());
            let wanted = all.filter(|kind| observed || kind.nature != Nature::Observed);
            return Ok(wanted.map(entry).collect());
        }
        let kind = catalogs
            .iter()
            .find_map(|catalog| catalog.by_resource(word).or_else(|| catalog.by_word(word)));
        let kind = kind.filter(|kind| is_known(self.call, self.viewer, kind));
        let kind = kind.ok_or_else(|| {
            StatusError::bad_request(format!(
                "unknown resource {word:?}; run 'kubectl api-resources' to list them"
            ))
        })?;
        Ok(BTreeMap::from([entry(kind)]))
    }

    /// Compares one object, such as the Namespace itself. If neither moment has it, its name is probably a typo, which must not look like "no changes".
    fn compare_object(&mut self, kind: &Kind, key: &Key) -> Result<Option<Key>, StatusError> {
        let sides = [self.moments[0].get(key)?, self.moments[1].get(key)?];
        if sides.iter().all(Option::is_none) {
            let mut error = StatusError::not_found(&kind.group, &kind.plural, &key.name);
            error.message.push_str(" at either moment");
            return Err(error);
        }
        self.compare(kind, key, &sides);
        Ok(self.is_full().then(|| key.clone()))
    }

    /// Merges the two sorted lists of one resource. Returns the last key compared if the page filled up.
    fn resource(
        &mut self,
        kind: &Kind,
        namespace: Option<&str>,
        mut after: Option<Place>,
    ) -> Result<Option<Key>, StatusError> {
        loop {
            let mut merged: BTreeMap<Key, Sides> = BTreeMap::new();
            // Both sides are known only as far as the chunk that ends first.
            let mut known_to: Option<Key> = None;
            for (side, moment) in self.moments.iter().enumerate() {
                let chunk = moment.chunk(&kind.resource(), namespace, after.as_ref(), CHUNK)?;
                let end = chunk.objects.last().filter(|_| chunk.more);
                known_to = known_to
                    .into_iter()
                    .chain(end.map(|last| last.key.clone()))
                    .min();
                for object in chunk.objects {
                    let sides = merged.entry(object.key.clone()).or_default();
                    sides[side] = Some(object);
                }
            }
            for (key, sides) in merged {
                if known_to.as_ref().is_some_and(|end| key > *end) {
                    break;
                }
                // An authorizer may deny one namespace to a caller who may list them all.
                if !self.viewer.sees(&key) {
                    continue;
                }
                self.compare(kind, &key, &sides);
                if self.is_full() {
                    return Ok(Some(key));
                }
            }
            match known_to {
                Some(key) => after = Some((key.namespace, key.name)),
                None => return Ok(None),
            }
        }
    }

    fn compare(&mut self, kind: &Kind, key: &Key, sides: &Sides) {
        self.compared += 1;
        let name = self.call.query.text("name");
        if !name.is_empty() && key.name != name {
            return;
        }

        // An object of the namespace's predecessor counts as absent.
        let sides = &[0, 1].map(|side| {
            sides[side]
                .clone()
                .filter(|_| self.viewer.sees_at(key, self.moments[side].revision()))
        });
        let change = match sides {
            [None, None] => return,
            [None, _] => ChangeType::Created,
            [_, None] => ChangeType::Deleted,
            [Some(before), Some(after)] if before.revision() == after.revision() => return,
            [Some(before), Some(after)] if before.uid() != after.uid() => ChangeType::Recreated,
            _ => ChangeType::Updated,
        };
        self.bytes += sides
            .iter()
            .flatten()
            .map(|object| object.bytes.len())
            .sum::<usize>();
        let opened = self
            .viewer
            .open_two(key, sides.each_ref().map(Option::as_deref));
        let [mut before, mut after] = opened.map(|side| side.map(|object| self.shown(object)));
        // Masked values may differ.
        if before == after && !self.viewer.masks(key) {
            return;
        }
        if !self.call.query.flag("showSecrets") {
            mask::versions(kind, before.as_mut(), after.as_mut());
        }

        let mut item = Difference {
            key: key.into(),
            change,
            ..Difference::default()
        };
        match self.form {
            Form::Json => {
                item.before = before;
                item.after = after;
            }
            Form::Yaml => {
                item.before_yaml = before.map(comparable_yaml);
                item.after_yaml = after.map(comparable_yaml);
            }
            Form::None => {}
        }
        self.items.push(item);
    }

    /// An object without the fields that are not compared.
    fn shown(&self, mut value: Value) -> Value {
        if let Some(Value::Object(metadata)) = value.get_mut("metadata") {
            metadata.shift_remove("resourceVersion");
            if !self.call.query.flag("managedFields") {
                metadata.shift_remove("managedFields");
            }
        }
        if let Value::Object(fields) = &mut value
            && !self.call.query.flag("observed")
        {
            fields.shift_remove("status");
        }
        value
    }

    fn is_full(&self) -> bool {
        self.items.len() >= self.limit || self.compared >= COMPARED_MAX || self.bytes >= BYTES_MAX
    }
}
