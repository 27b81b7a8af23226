//! Lists and watches one resource of a source, and turns its JSON into objects that have the source's stamps.

use super::client::{JSON, Source, SourceError};
use apiserver::registry::mirror::STUB_ANNOTATION;
use eventstore::{Body, Deletion, Digest, Key, Object, Salt, Stamps, Time};
use futures::Stream;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use types::json::{entries, text};
use uuid::Uuid;

pub const DEFINITIONS: &str = "apiextensions.k8s.io/customresourcedefinitions";
pub const API_SERVICES: &str = "apiregistration.k8s.io/apiservices";
const PAGE: usize = 250;
/// Marks the stub of an object that cannot be stored.
const UNREADABLE_ANNOTATION: &str = "reckon.dev/unreadable";
/// It leaves room for a Secret's encryption.
const MAX_OBJECT_BYTES: usize = eventstore::Proposal::MAX_BYTES / 8 * 5;

type Read = fn(&Resource, Value) -> Result<(Object, String), SourceError>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Resource {
    /// As in a key: `apps/deployments`.
    pub name: String,
    pub api_version: String,
    pub kind: String,
    /// The source is asked for metadata only.
    pub is_stub: bool,
    /// Empty for all. For the resource `namespaces`, it is the one object's name.
    pub namespace: String,
    pub field_selector: String,
    /// A Namespace that may be read only by its name, and so cannot be watched.
    pub is_polled: bool,
}

/// The position in a list.
#[derive(Default)]
pub struct Pages {
    /// The list's `resourceVersion`. If it is set before the first page, the list is of exactly that version.
    pub version: String,
    /// Empty after the last page.
    pub token: Option<String>,
}

impl Resource {
    /// Stands for all its objects.
    pub fn key(&self) -> Key {
        Key::new(&self.name, &self.namespace, "")
    }

    pub fn part(&self) -> String {
        apiserver::registry::mirror::scope::part(&self.key())
    }

    fn path(&self, query: &[(&str, &str)]) -> String {
        let (root, plural) = self
            .name
            .split_once('/')
            .map_or(("api", &*self.name), |(_, plural)| ("apis", plural));
        let query = url::form_urlencoded::Serializer::new(String::new())
            .extend_pairs(query)
            .extend_pairs(
                (!self.field_selector.is_empty())
                    .then_some(("fieldSelector", &self.field_selector)),
            )
            .finish();
        match &*self.namespace {
            namespace if namespace.is_empty() || self.name == "namespaces" => {
                format!("/{root}/{}/{plural}?{query}", self.api_version)
            }
            namespace => format!(
                "/{root}/{}/namespaces/{namespace}/{plural}?{query}",
                self.api_version
            ),
        }
    }

    fn accept(&self, suffix: &str) -> String {
        if self.is_stub {
            format!("{JSON};as=PartialObjectMetadata{suffix};g=meta.k8s.io;v=v1")
        } else {
            JSON.to_owned()
        }
    }

    pub async fn current_version(&self, source: &Source) -> Result<String, SourceError> {
        let page = source
            .get_as(&self.path(&[("limit", "1")]), &self.accept("List"))
            .await?;
        Ok(text(&page["metadata"]["resourceVersion"]).to_owned())
    }

    /// The objects with their versions. None after the last page.
    pub async fn next_page(
        &self,
        source: &Source,
        pages: &mut Pages,
        read: Read,
    ) -> Result<Option<Vec<(Object, String)>>, SourceError> {
        let limit = PAGE.to_string();
        let mut query = vec![("limit", &*limit)];
        match pages.token.as_deref() {
            Some("") => return Ok(None),
            Some(token) => query.push(("continue", token)),
            None if pages.version.is_empty() => {}
            None => query.extend([
                ("resourceVersion", &*pages.version),
                ("resourceVersionMatch", "Exact"),
            ]),
        }
        let mut page = source
            .get_as(&self.path(&query), &self.accept("List"))
            .await?;
        let items = match page.get_mut("items").map(Value::take) {
            Some(Value::Array(items)) => items,
            Some(Value::Null) => Vec::new(),
            _ => return Err(SourceError::new("the answer is not a list")),
        };
        pages.token = Some(text(&page["metadata"]["continue"]).to_owned());
        pages.version = text(&page["metadata"]["resourceVersion"]).to_owned();
        items
            .into_iter()
            .map(|item| read(self, item))
            .collect::<Result<_, _>>()
            .map(Some)
    }

    pub async fn watch(
        &self,
        source: &Source,
        version: &str,
        seconds: u64,
    ) -> Result<impl Stream<Item = Result<Value, SourceError>> + use<>, SourceError> {
        let path = self.path(&[
            ("watch", "true"),
            ("allowWatchBookmarks", "true"),
            ("resourceVersion", version),
            ("timeoutSeconds", &seconds.to_string()),
        ]);
        source.lines(&path, &self.accept("")).await
    }

    /// Validates nothing, because the source may know fields that this program does not.
    pub fn read(&self, mut item: Value) -> Result<(Object, String), SourceError> {
        self.read_in_place(&mut item)
    }

    /// An object that cannot be stored becomes a stub with its name and its stamps.
    pub fn read_or_stub(&self, mut item: Value) -> Result<(Object, String), SourceError> {
        match self.read_in_place(&mut item) {
            Ok(read) if read.0.bytes.len() <= MAX_OBJECT_BYTES => return Ok(read),
            _ => {}
        }
        let texts = entries(&item["metadata"]).filter_map(|(field, value)| {
            Some((field.clone(), value.as_str()?.replace('\0', "\u{fffd}")))
        });
        let mut metadata = Value::from_iter(texts);
        metadata["annotations"] =
            json!({STUB_ANNOTATION: metadata["resourceVersion"], UNREADABLE_ANNOTATION: "true"});
        Self {
            is_stub: false,
            ..self.clone()
        }
        .read(json!({"metadata": metadata}))
    }

    fn read_in_place(&self, item: &mut Value) -> Result<(Object, String), SourceError> {
        let version = text(&item["metadata"]["resourceVersion"]).to_owned();
        if !item["metadata"].is_object() {
            return Err(SourceError::new("an object has no metadata"));
        }
        if self.is_stub {
            // kubectl and other tools copy the values into annotations.
            let kept = entries(&item["metadata"]["annotations"]).filter(|(name, _)| {
                name.starts_with("kubernetes.io/service-account.")
                    || name.starts_with("meta.helm.sh/release-")
            });
            item["metadata"]["annotations"] = kept
                .map(|(name, value)| (&**name, value.clone()))
                .chain([(STUB_ANNOTATION, json!(version))])
                .collect();
            *item = json!({"metadata": item["metadata"]});
        }
        item["apiVersion"] = json!(self.api_version);
        item["kind"] = json!(self.kind);
        Ok((object_of(&self.name, item)?, version))
    }
}

pub fn is_unreadable(object: &Object) -> bool {
    str::from_utf8(&object.bytes).is_ok_and(|it| it.contains(UNREADABLE_ANNOTATION))
        && object.to_value()["metadata"]["annotations"][UNREADABLE_ANNOTATION].is_string()
}

/// The source's version, if the object is a stub.
pub fn stub_version(object: &Value) -> Option<&str> {
    object["metadata"]["annotations"][STUB_ANNOTATION].as_str()
}

/// Its revision is 0.
pub fn object_of(resource: &str, object: &Value) -> Result<Object, SourceError> {
    let field = |name: &str| text(&object["metadata"][name]);
    let key = Key::new(resource, field("namespace"), field("name"));
    // An aggregated API may use any text.
    let derived = |_| {
        Uuid::from_slice(&Digest::of(&[&key.to_bytes(), field("uid").as_bytes()]).0[..16])
            .unwrap_or_default()
    };
    let grace_s = object["metadata"]["deletionGracePeriodSeconds"]
        .as_i64()
        .unwrap_or(Deletion::WITHOUT_GRACE);
    let stamps = Stamps {
        uid: field("uid").parse().unwrap_or_else(derived),
        revision: 0,
        created: Time::parse(field("creationTimestamp")).unwrap_or_default(),
        deletion: Time::parse(field("deletionTimestamp")).map(|at| Deletion { at, grace_s }),
    };
    let body = Body::cut(object)
        .map_err(|error| SourceError::new(format!("{key} cannot be stored: {error}")))?;
    if !key.well_formed() {
        return Err(SourceError::new(format!(
            "{:?} cannot be stored: its name has a NUL",
            key.to_string()
        )));
    }
    Ok(Object::with_hash(
        key,
        &body,
        stamps,
        Salt::default(),
        Digest::default(),
    ))
}
