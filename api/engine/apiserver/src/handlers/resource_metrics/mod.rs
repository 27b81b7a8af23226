//! `metrics.k8s.io`: NodeMetrics and PodMetrics, computed for each request from the agents' latest reports.
//!
//! The group is not in the catalog, because nothing of it is stored. A CustomResourceDefinition in the group takes its place.

pub(crate) mod discovery;
mod objects;

use crate::node_streams::UsageQuery;
use crate::request::RequestContext;
use crate::request::negotiate::{Accept, Endpoint, Form};
use crate::request::request_info::ResourcePath;
use crate::response::Reply;
use eventstore::{Key, View};
use kinds::catalog::Catalog;
use kinds::selector::FieldSelector;
use kinds::table;
use objects::Subject;
use seams::blocking;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::error::StatusError;
use types::selector::LabelSelector;

pub(super) const GROUP: &str = "metrics.k8s.io";
/// They have the same fields. The first is preferred, because servers of earlier releases have it too.
const VERSIONS: [&str; 2] = ["v1beta1", "v1"];

pub(crate) fn is_for(catalog: &Catalog, group: &str) -> bool {
    group == GROUP && catalog.discovery().group(GROUP).is_none()
}

pub(crate) async fn serve(
    call: &RequestContext,
    path: &ResourcePath,
) -> Result<Reply, StatusError> {
    let is_pods = check(call, path)?;
    let endpoint = Endpoint {
        verb: call.info.verb,
        ..Endpoint::default()
    };
    let (accept, include) = (
        Accept::read(&call.accept_header(), endpoint)?,
        call.include()?,
    );
    let labels = LabelSelector::parse(call.query.text("labelSelector"))?;
    let fields = field_selector(call)?;
    let view = call.replica().view();
    let query = match (is_pods, path.namespace.as_str()) {
        (false, _) => Some(BTreeSet::new()),
        (true, "") => None,
        (true, namespace) => Some(BTreeSet::from([namespace.to_owned()])),
    };
    let query = UsageQuery {
        node: node_of(&view, path)?,
        namespaces: query,
    };
    let reports = call.api.node_streams().usage(&query).await;
    let selects = |key: &Key, subject: &Subject| {
        let field = |name: &str| match name {
            "metadata.name" => Some(key.name.to_string()),
            _ => Some(key.namespace.to_string()),
        };
        (path.name.is_empty() || *key.name == *path.name)
            && labels.matches(&subject.metadata.labels)
            && fields.matches(field)
    };
    blocking(|| {
        let now = call.replica().now();
        let mut items = if is_pods {
            objects::pods(&view, &reports, &selects, now)
        } else {
            objects::nodes(&view, &reports, &selects, now)
        };
        if !path.name.is_empty() && items.is_empty() {
            return Err(no_metrics(path));
        }
        let api_version = format!("{GROUP}/{}", path.version);
        items
            .iter_mut()
            .for_each(|it| it["apiVersion"] = json!(api_version));
        let answer = match (accept.form, path.name.is_empty()) {
            (Form::Table, _) => objects::table(&items, include),
            (Form::Partial, true) => table::partial_list(&items, json!({})),
            (Form::Partial, false) => table::partial(&items[0]),
            (Form::Whole, true) => list(is_pods, &api_version, items),
            (Form::Whole, false) => items.swap_remove(0),
        };
        Ok(Reply::value(accept, 200, &answer))
    })
}

/// Whether the request is about pods, or why it cannot be served.
fn check(call: &RequestContext, path: &ResourcePath) -> Result<bool, StatusError> {
    let is_pods = path.resource == "pods";
    let exists = match path.resource.as_str() {
        "pods" => path.name.is_empty() || !path.namespace.is_empty(),
        "nodes" => path.namespace.is_empty(),
        _ => false,
    };
    if !exists
        || !VERSIONS.contains(&path.version.as_str())
        || path.too_long
        || !path.subresource.is_empty()
    {
        return Err(StatusError::no_such_path());
    }
    if !matches!(call.info.verb, "get" | "list") {
        return Err(StatusError::method_not_supported(
            GROUP,
            &path.resource,
            call.info.verb,
        ));
    }
    match call.info.at {
        Some(_) => Err(StatusError::bad_request(
            "metrics are not stored, and so are not available under /at/; remove the prefix to read the present usage",
        )),
        None => Ok(is_pods),
    }
}

fn field_selector(call: &RequestContext) -> Result<FieldSelector, StatusError> {
    let fields = FieldSelector::parse(call.query.text("fieldSelector"))?;
    let mut named = fields.terms.iter().map(|term| term.field.as_str());
    match named.find(|field| !["metadata.name", "metadata.namespace"].contains(field)) {
        Some(field) => Err(StatusError::bad_request(format!(
            r#"{field:?} is not a known field selector: only "metadata.name", "metadata.namespace""#
        ))),
        None => Ok(fields),
    }
}

/// The only node whose report a request for one object needs. None for a list.
fn node_of(view: &View, path: &ResourcePath) -> Result<Option<String>, StatusError> {
    if path.name.is_empty() {
        return Ok(None);
    }
    let key = Key::new(
        path.resource.as_str(),
        path.namespace.as_str(),
        path.name.as_str(),
    );
    let object = view.get(&key);
    let object = object.ok_or_else(|| StatusError::not_found("", &path.resource, &path.name))?;
    Ok(match path.resource.as_str() {
        "pods" => Some(Subject::read(object).unwrap_or_default().spec.node_name),
        _ => Some(path.name.clone()),
    })
}

fn no_metrics(path: &ResourcePath) -> StatusError {
    match path.resource.as_str() {
        "pods" => StatusError::not_found(
            GROUP,
            "podmetrics",
            &format!("{}/{}", path.namespace, path.name),
        ),
        _ => StatusError::not_found(GROUP, "nodemetrics", &path.name),
    }
}

fn list(is_pods: bool, api_version: &str, mut items: Vec<Value>) -> Value {
    for item in items.iter_mut().filter_map(Value::as_object_mut) {
        item.retain(|field, _| field != "kind" && field != "apiVersion");
    }
    let kind = if is_pods {
        "PodMetricsList"
    } else {
        "NodeMetricsList"
    };
    let mut list = json!({"kind": kind, "apiVersion": api_version, "metadata": {}});
    list["items"] = Value::Array(items);
    list
}
