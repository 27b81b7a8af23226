//! Which objects a list or a watch is about: label, field and shard selectors over stored bytes.
//!
//! Only what a selector asks for is parsed: names come from the key, labels from metadata alone, other fields from the object's summary.

use super::negotiate::Form;
use super::{Query, Target};

use cel::shard::{Field, ShardSelector};
use eventstore::{AnyLabel, Key, LabelId, Object, PODS, StoredLabels, Text, View};
use kinds::kind::{Conversion, Kind};
use kinds::selector::{FieldSelector, FieldTerm};

use serde_json::{Value, json};
use std::cell::LazyCell;
use std::ops::Bound;
use std::sync::Arc;
use types::error::StatusError;
use types::selector::{LabelSelector, Labels, Operator};
use uuid::fmt::Hyphenated;

const NODE_NAME: &str = "spec.nodeName";
/// How many requirements of a selector use the index, and how many values one of those can have.
const MAX_INDEXED: usize = 8;
const MAX_INDEXED_VALUES: usize = 64;
/// How far the objects of a requirement are counted to choose one for a watch.
const MAX_COUNTED: usize = 64;

#[derive(Clone)]
pub(crate) struct Selection {
    kind: Kind,
    labels: LabelSelector,
    /// What `labels` requires of the stored objects.
    indexed: Vec<AnyLabel>,
    fields: FieldSelector,
    /// A field beyond the key is named.
    whole: bool,
    shard: Option<ShardSelector>,
}

impl Selection {
    pub fn read(query: &Query, target: &Target) -> Result<Self, StatusError> {
        let labels = LabelSelector::parse(query.text("labelSelector"))?;
        let mut fields = FieldSelector::parse(query.text("fieldSelector"))?;
        fields.check(&target.kind)?;
        if !target.name.is_empty() {
            fields.terms.push(FieldTerm {
                field: "metadata.name".into(),
                equal: true,
                value: target.name.clone(),
            });
        }
        let whole = fields.terms.iter().any(|term| !in_key(&term.field));
        Ok(Self {
            kind: target.kind.clone(),
            indexed: indexed(&target.kind, &labels),
            labels,
            fields,
            whole,
            shard: read_shard(query)?,
        })
    }

    /// Selects everything.
    pub fn is_empty(&self) -> bool {
        self.labels.is_empty() && self.fields.is_empty() && self.shard.is_none()
    }

    /// Tells the client in a list's metadata which shard the list has. As in Kubernetes, a table does not say it.
    pub fn add_shard_info(&self, metadata: &mut Value, form: Form) {
        if let Some(shard) = &self.shard
            && form != Form::Table
        {
            metadata["shardInfo"] = json!({"selector": shard.to_string()});
        }
    }

    /// The part of the selection that an object's key and uid decide, and that is therefore the same in every version.
    pub fn by_key(&self) -> Self {
        let mut fields = self.fields.clone();
        fields.terms.retain(|term| in_key(&term.field));
        Self {
            kind: self.kind.clone(),
            labels: LabelSelector::default(),
            indexed: self.indexed.clone(),
            fields,
            whole: false,
            shard: self.shard.clone(),
        }
    }

    /// True if objects must be converted to the request's version before they can be matched.
    pub fn depends_on_version(&self) -> bool {
        // A custom resource may get a selectable field as a default when it is read.
        let is_defaulted = self.whole && self.kind.schema().normalizes_stored();
        is_defaulted || (self.kind.converts() && (self.whole || !self.labels.is_empty()))
    }

    /// The one name it is about, if it says so.
    pub fn name(&self) -> Option<&str> {
        self.fields.exact("metadata.name")
    }

    /// The one namespace it is about, if it says so.
    pub fn namespace(&self) -> Option<&str> {
        self.fields.exact("metadata.namespace")
    }

    /// The one node whose pods it is about, if it says so.
    pub fn node(&self) -> Option<&str> {
        let node = self.fields.exact(NODE_NAME);
        node.filter(|node| !node.is_empty() && self.kind.resource() == PODS)
    }

    /// The objects that may match, in order, after a (namespace, name). It uses an index where there is one.
    pub fn candidates<'a>(
        &'a self,
        view: &'a View,
        namespace: Option<&'a str>,
        after: Option<(Text, Text)>,
    ) -> impl Iterator<Item = &'a Arc<Object>> + use<'a> {
        let (resource, first) = (self.kind.resource(), namespace.unwrap_or_default());
        let is_get = after.is_none() && (namespace.is_some() || !self.kind.namespaced);
        let after = after.unwrap_or_else(|| (first.into(), Text::default()));
        let objects: Box<dyn Iterator<Item = _>> = match (self.name(), self.node()) {
            (Some(name), _) if is_get => {
                Box::new(view.get(&Key::new(resource, first, name)).into_iter())
            }
            (_, Some(node)) => Box::new(view.pods_on(node.into(), after)),
            _ if !self.indexed.is_empty() => {
                Box::new(view.labelled(&resource, &self.indexed, namespace, after))
            }
            _ => Box::new(view.range(&resource, Bound::Excluded(after))),
        };
        objects.take_while(move |object| namespace.is_none_or(|own| object.key.namespace == own))
    }

    /// The indexed requirement that the fewest objects meet now. Empty if there is none.
    pub fn rarest_labels(&self, view: &View, namespace: Option<&str>) -> AnyLabel {
        let count = |it: &&[AnyLabel]| {
            view.labelled(
                &self.kind.resource(),
                it,
                namespace,
                (namespace.unwrap_or_default().into(), Text::default()),
            )
            .take(MAX_COUNTED)
            .count()
        };
        self.indexed
            .chunks(1)
            .min_by_key(count)
            .unwrap_or_default()
            .concat()
    }

    pub fn matches(&self, object: &Object) -> bool {
        if let Some(shard) = &self.shard
            && !is_in_shard(shard, object)
        {
            return false;
        }

        let strategy = &self.kind.strategy;
        let summary = LazyCell::new(|| object.part(strategy.summary()));
        let field = |name: &str| match name {
            "metadata.name" => Some(object.key.name.to_string()),
            "metadata.namespace" => Some(object.key.namespace.to_string()),
            NODE_NAME if object.key.resource == PODS => Some(object.node.to_string()),
            name => strategy.field(&summary, name),
        };
        if !self.fields.is_empty() && !self.fields.matches(field) {
            return false;
        }
        self.labels.is_empty() || self.labels.matches(Stored(StoredLabels::of(object)))
    }
}

fn read_shard(query: &Query) -> Result<Option<ShardSelector>, StatusError> {
    match query.text("shardSelector") {
        "" => Ok(None),
        source => ShardSelector::parse(source)
            .map(Some)
            .map_err(|error| StatusError::bad_request(format!("invalid shard selector: {error}"))),
    }
}

fn is_in_shard(shard: &ShardSelector, object: &Object) -> bool {
    match shard.field {
        Field::Namespace => shard.contains(&object.key.namespace),
        Field::Uid => {
            let mut text = [0; Hyphenated::LENGTH];
            shard.contains(object.uid().as_hyphenated().encode_lower(&mut text))
        }
    }
}

fn in_key(field: &str) -> bool {
    matches!(field, "metadata.name" | "metadata.namespace")
}

fn indexed(kind: &Kind, selector: &LabelSelector) -> Vec<AnyLabel> {
    // A conversion may change labels.
    if kind.converts() && !matches!(kind.conversion, Conversion::None) {
        return Vec::new();
    }
    let requirements = selector
        .requirements()
        .iter()
        .filter(|it| it.values.len() <= MAX_INDEXED_VALUES && !it.matches(None));
    requirements
        .take(MAX_INDEXED)
        .map(|it| match it.operator {
            Operator::Equals | Operator::DoubleEquals | Operator::In => it
                .values
                .iter()
                .map(|value| LabelId::new(&it.key, Some(value)))
                .collect(),
            _ => vec![LabelId::new(&it.key, None)],
        })
        .collect()
}

#[derive(Clone, Copy)]
struct Stored<'a>(StoredLabels<'a>);

impl<'a> Labels<'a> for Stored<'a> {
    fn label(self, key: &str) -> Option<&'a str> {
        self.0.get(key)
    }
}
