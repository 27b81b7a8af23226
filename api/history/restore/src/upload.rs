//! The objects of `POST /reckon/v1/restore/upload`, which a client has read from a backup.
//!
//! `backup_objects` is the client's side. The server turns the objects into a view, and the planner takes that in place of the cluster's past.

pub use apiserver::request::limits::UPLOAD_BYTES_MAX as MAX_BYTES;

use admission::write::{SEALED, SECRETS};
use encoding::json;
use eventstore::BackupSource;
use eventstore::{Beginning, Body, Key, Object, Salt, Stamps, State, Time, View};
use kinds::catalog::Catalog;
use protocol::{RestoreRequest, UploadedObject};
use restore_rules::notes::Note;
use restore_rules::reason::Reason;
use restore_rules::scope::Scope;
use schema::{SchemaSet, decode};
use serde_json::Value;
use types::error::StatusError;
use types::json::text;
use url::Url;

pub const MAX_OBJECTS: usize = 100_000;
const MAX_URL_BYTES: usize = 1_024;
const OBJECT_META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta";

/// Takes the objects out of a request. None: it is not an upload.
pub(super) fn take(
    request: &mut RestoreRequest,
    is_upload: bool,
    catalog: &Catalog,
) -> Result<Option<(View, BackupSource)>, StatusError> {
    let (source, entries) = match (is_upload, request.source.take(), request.objects.take()) {
        (false, None, None) => return Ok(None),
        (true, Some(source), Some(entries)) => (source, entries),
        (true, ..) => return Err(invalid("source and objects are required")),
        (false, ..) => {
            return Err(invalid(
                "source and objects are accepted only by /reckon/v1/restore/upload",
            ));
        }
    };
    if entries.len() > MAX_OBJECTS {
        return Err(invalid(&format!("more than {MAX_OBJECTS} objects")));
    }
    let revision = request.at.parse();
    let revision = revision.map_err(|_| invalid("at must be the backup's revision"))?;
    let mut state = State::begin(Beginning {
        revision,
        ..Beginning::default()
    });
    // One at a time, because a parsed object takes many times the memory of its text.
    for (index, entry) in entries.into_iter().enumerate() {
        let wrong = |why: String| invalid(&format!("objects[{index}]: {why}"));
        let object = object(&entry, revision, catalog).map_err(wrong)?;
        if state.view().get(&object.key).is_some() {
            return Err(wrong(format!("{} is listed twice", object.key)));
        }
        state.insert_base_object(object);
    }
    let source = BackupSource {
        url: without_credentials(&source.url)?,
        cluster: source.cluster,
        revision,
    };
    Ok(Some((state.view().clone(), source)))
}

/// The URL goes into history, where it cannot be changed.
fn without_credentials(text: &str) -> Result<String, StatusError> {
    let wrong = || {
        invalid(&format!(
            "source.url must be a URL of at most {MAX_URL_BYTES} bytes"
        ))
    };
    let url = Url::parse(text).ok();
    let mut url = url
        .filter(|_| text.len() <= MAX_URL_BYTES)
        .ok_or_else(wrong)?;
    // These fail for a URL without a host, which has no credentials.
    let _ = (url.set_password(None), url.set_username(""));
    url.set_query(None);
    Ok(url.into())
}

/// The planner and the kinds' hooks rely on the types of a stored object's fields, so those are checked here.
fn object(entry: &UploadedObject, revision: u64, catalog: &Catalog) -> Result<Object, String> {
    let mut value = json::parse(entry.object.get().as_bytes())?.value;
    eventstore::json::check(&value).map_err(|fault| fault.to_string())?;
    if !value["metadata"].is_object() {
        return Err("metadata must be a JSON map".to_owned());
    }
    let resource = entry.resource.as_str();
    let kind = catalog.by_resource(resource);
    if let Some(kind) = kind {
        if value["kind"] != *kind.kind {
            return Err(format!("the kind of {resource} is {}", kind.kind));
        }
        match (kind.namespaced, text(&value["metadata"]["namespace"])) {
            (true, "") => return Err(format!("{resource} need a namespace")),
            (true, _) | (false, "") => {}
            (false, _) => return Err(format!("{resource} have no namespace")),
        }
    }
    match Catalog::builtin().by_resource(resource) {
        Some(kind) if value["apiVersion"] != kind.api_version() => {
            return Err(format!("{resource} are stored as {}", kind.api_version()));
        }
        Some(kind) => {
            // It is never stored as it comes: the planner opens it, which authenticates it, and the write path seals the result.
            let sealed = value.get(SEALED).filter(|_| resource == SECRETS).cloned();
            value = decode::convert(kind.schema(), value)?.value;
            if let Some(sealed) = sealed {
                value[SEALED] = sealed;
            }
        }
        None => {
            let schema = SchemaSet::builtin().get(OBJECT_META);
            let schema = schema.ok_or("the schema of metadata is missing")?;
            value["metadata"] = decode::convert(schema, value["metadata"].take())?.value;
        }
    }
    stamped(resource, &value, revision)
}

fn stamped(resource: &str, value: &Value, revision: u64) -> Result<Object, String> {
    let body = Body::cut(value).map_err(|error| error.to_string())?;
    let field = |name: &str| text(&value["metadata"][name]);
    if !field("deletionTimestamp").is_empty() {
        return Err("an object that is being deleted cannot be restored".to_owned());
    }
    let uid = field("uid").parse();
    let stamps = Stamps {
        uid: uid.map_err(|_| "metadata.uid must be a UUID")?,
        revision,
        created: Time::parse(field("creationTimestamp")).unwrap_or_default(),
        deletion: None,
    };
    let key = Key::new(resource, field("namespace"), field("name"));
    Ok(Object::stamp(key, &body, stamps, Salt::default()))
}

/// What is in scope and not uploaded gets deleted, so an upload that lacks the named object is taken for a mistake.
pub(super) fn check_scope(
    scope: &Scope,
    uploaded: &View,
    catalog: &Catalog,
) -> Result<(), StatusError> {
    let roots = scope.roots();
    if roots.is_empty() {
        return Err(invalid("specify a namespace, or a resource and a name"));
    }
    let is_inside = |resource: &str| {
        scope.namespace.is_some()
            && catalog
                .by_resource(resource)
                .is_some_and(|kind| kind.namespaced)
    };
    if let Some(resource) = scope.resources.iter().find(|resource| !is_inside(resource)) {
        return Err(invalid(&format!(
            "restore {resource} from a backup one at a time, by name"
        )));
    }
    let is_outside =
        |key: &&Key| !scope.is_whole || scope.namespace.as_deref() != Some(&key.namespace);
    let mut needed = roots.iter().chain(scope.reverted.iter().filter(is_outside));
    match needed.find(|key| uploaded.get(key).is_none()) {
        Some(key) => Err(invalid(&format!("{key} is not among the objects"))),
        None => Ok(()),
    }
}

/// The planner sees only the resources in `catalog`. The backup of a cluster of a later release may have more.
pub(super) fn unserved(uploaded: &View, scope: &Scope, catalog: &Catalog) -> Vec<Note> {
    let Some(namespace) = scope.namespace.as_ref().filter(|_| scope.is_whole) else {
        return Vec::new();
    };
    let resources = uploaded.resources();
    let unserved = resources.filter(|resource| catalog.by_resource(resource).is_none());
    let objects = unserved.flat_map(|resource| uploaded.list(resource, Some(namespace)));
    let note = |key: &Key| {
        Note::new(
            key,
            Reason::NotServed {
                resource: key.resource.clone(),
            },
        )
    };
    objects.map(|object| note(&object.key)).collect()
}

fn invalid(why: &str) -> StatusError {
    StatusError::bad_request(format!("invalid restore request: {why}"))
}
