//! The subresources that connect a client to a pod or a node: `exec`, `attach`, `portforward`, and `proxy` of pods, services and nodes.
//!
//! The request is validated here and then sent on through a tunnel to the pod's node (`forward`). The streaming protocols themselves
//! are the agent's business.

pub(super) mod forward;
mod links;
mod node;
mod proxy;

use super::{log, read, review};
use crate::filters::authorization;
use crate::node_streams::Tunnel;
use crate::request::request_info::ResourcePath;
use crate::request::{Query, RequestContext, Target};
use crate::response::{Body, Reply};
use agent_protocol::proto::{PortForward, RemoteCommand, TunnelRequest, tunnel_request};
use http::Request;
use http_body_util::{BodyExt, Limited};
use kinds::catalog::Catalog;
use kinds::kind::Subresource;
use protocol::AccessVerb;
use serde_json::{Value, json};
use types::error::StatusError;
use types::json::{items, text};

/// As much of an agent's refusal as is passed on.
const REFUSAL_BYTES_MAX: usize = 16 << 10;

pub(crate) async fn serve(
    call: &RequestContext,
    request: Request<Body>,
) -> Result<Reply, StatusError> {
    let path = call.info.resource.as_ref();
    let (target, subresource) = path
        .and_then(|path| route(&call.catalog, path))
        .ok_or_else(StatusError::no_such_path)?;
    if call.info.at.is_some() {
        return Err(StatusError::bad_request(format!(
            "{} connects to a running pod and is not available under /at/",
            subresource.name()
        )));
    }
    match (subresource, call.info.verb) {
        (_, "watch" | "other") => Err(StatusError::method_not_allowed()),
        (Subresource::Proxy, _) => {
            record_kubelet_stream(call, &target);
            proxy::serve(call, target, request).await
        }
        (_, "get" | "create") => stream(call, &target, subresource, request).await,
        _ => Err(StatusError::method_not_allowed()),
    }
}

fn route(catalog: &Catalog, path: &ResourcePath) -> Option<(Target, Subresource)> {
    let kind = catalog.by_plural(&path.group, &path.version, &path.resource)?;
    let mut subresources = kind.subresources().iter().copied();
    let subresource = subresources.find(|one| one.name() == path.subresource)?;
    let target = Target {
        kind: kind.clone(),
        namespace: path.namespace.clone(),
        name: path.name.clone(),
    };
    // A node is not reached through a namespace, in which a Role could grant the access.
    let named = target.namespace.is_empty() != kind.namespaced && !target.name.is_empty();
    (named && (subresource == Subresource::Proxy || !path.too_long))
        .then_some((target, subresource))
}

/// exec, attach and portforward.
async fn stream(
    call: &RequestContext,
    target: &Target,
    subresource: Subresource,
    request: Request<Body>,
) -> Result<Reply, StatusError> {
    // A WebSocket handshake is a GET, and must not be open to users who may only read.
    let mut asked = authorization::access_of(&call.info);
    asked.verb = "create".to_owned();
    authorization::authorize(&call.api, &call.user, &asked).await?;
    let mut options = options(&call.query, subresource)?;
    let warnings = review::unstored(call, target, subresource, &mut options, None).await?;
    call.requester.warn(warnings);
    let pod = read::find(call, target, None).await?.to_value();
    let container = || log::container(&pod, &target.name, text(&options["container"]));
    let to = match subresource {
        Subresource::Exec => tunnel_request::Target::Exec(exec(&options, container()?)?),
        Subresource::Attach => tunnel_request::Target::Attach(attach(&options, container()?)?),
        _ => tunnel_request::Target::PortForward(port_forward(&options)?),
    };
    let access_log = call.registry().access_log();
    let (verb, detail) = match &to {
        tunnel_request::Target::Exec(run) => (
            AccessVerb::Exec,
            format!(
                "container {}: {}",
                run.container,
                access_log.command(&run.command)
            ),
        ),
        tunnel_request::Target::Attach(run) => {
            (AccessVerb::Attach, format!("container {}", run.container))
        }
        _ => (AccessVerb::Portforward, String::new()),
    };
    let to = tunnel_request(&pod, to)?;
    if !forward::is_upgrade(request.headers()) {
        return Err(StatusError::bad_request("Upgrade request required"));
    }
    let tunnel = open(call, to).await?;
    access_log.record(&call.sender(), verb, &target.key(), &detail);
    let response = forward::send("the pod", tunnel, request, "/").await?;
    let code = response.status().as_u16();
    if code == 101 {
        return Ok(Reply::relayed(response));
    }
    let text = Limited::new(response.into_body(), REFUSAL_BYTES_MAX).collect();
    let text = text.await.map_or_default(|text| text.to_bytes());
    let text = String::from_utf8_lossy(&text).trim().to_owned();
    Err(log::refusal(if code >= 400 { code } else { 500 }, text))
}

/// The query as the object that admission sees, and may change.
fn options(query: &Query, subresource: Subresource) -> Result<Value, StatusError> {
    let (_, version, kind) = subresource
        .other_kind("Pod")
        .ok_or_else(StatusError::no_such_path)?;
    let mut options = json!({"kind": kind, "apiVersion": version});
    if subresource == Subresource::PortForward {
        let ports = query.all("ports").flat_map(|ports| ports.split(','));
        let ports = ports.map(|port| port_number(port).ok_or_else(|| invalid_port(port)));
        let ports: Vec<u32> = ports.collect::<Result<_, _>>()?;
        if !ports.is_empty() {
            options["ports"] = json!(ports);
        }
        return Ok(options);
    }
    for flag in ["stdin", "stdout", "stderr", "tty"] {
        if query.flag(flag) {
            options[flag] = json!(true);
        }
    }
    if !query.text("container").is_empty() {
        options["container"] = json!(query.text("container"));
    }
    if subresource == Subresource::Exec {
        options["command"] = query.all("command").collect();
    }
    Ok(options)
}

fn attach(asked: &Value, container: String) -> Result<RemoteCommand, StatusError> {
    let flag = |name: &str| asked[name] == true;
    let options = RemoteCommand {
        container,
        command: Vec::new(),
        stdin: flag("stdin"),
        stdout: flag("stdout"),
        // A terminal has one output.
        stderr: flag("stderr") && !flag("tty"),
        tty: flag("tty"),
    };
    if !(options.stdin || options.stdout || options.stderr) {
        return Err(StatusError::bad_request(
            "you must specify at least 1 of stdin, stdout, stderr",
        ));
    }
    Ok(options)
}

fn exec(asked: &Value, container: String) -> Result<RemoteCommand, StatusError> {
    let mut options = attach(asked, container)?;
    options.command = Vec::from_iter(
        items(&asked["command"])
            .iter()
            .map(|word| text(word).to_owned()),
    );
    if options.command.is_empty() {
        return Err(StatusError::bad_request(
            "you must specify at least one command for the container",
        ));
    }
    Ok(options)
}

fn port_forward(asked: &Value) -> Result<PortForward, StatusError> {
    let ports = items(&asked["ports"]).iter().map(Value::to_string);
    let ports = ports.map(|port| port_number(&port).ok_or_else(|| invalid_port(&port)));
    Ok(PortForward {
        ports: ports.collect::<Result<_, _>>()?,
    })
}

fn port_number(text: &str) -> Option<u32> {
    text.parse().ok().filter(|port| (1..=65535).contains(port))
}

fn invalid_port(text: &str) -> StatusError {
    StatusError::bad_request(format!(
        "invalid port {text:?}: must be between 1 and 65535"
    ))
}

fn tunnel_request(pod: &Value, to: tunnel_request::Target) -> Result<TunnelRequest, StatusError> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let request = TunnelRequest {
        node_name: text(&pod["spec"]["nodeName"]),
        namespace: text(&pod["metadata"]["namespace"]),
        pod: text(&pod["metadata"]["name"]),
        uid: text(&pod["metadata"]["uid"]),
        target: Some(to),
        ..TunnelRequest::default()
    };
    if request.node_name.is_empty() {
        return Err(StatusError::bad_request(format!(
            "pod {} does not have a host assigned",
            request.pod
        )));
    }
    Ok(request)
}

async fn open(call: &RequestContext, request: TunnelRequest) -> Result<Tunnel, StatusError> {
    let holder = call.user.share_holder().to_owned();
    let request = TunnelRequest { holder, ..request };
    let opened = call.api.node_streams().tunnel(request).await;
    opened.map_err(|error| log::refusal(error.code, error.message))
}

/// The node proxy also reaches a stock kubelet's own routes to pods.
fn record_kubelet_stream(call: &RequestContext, target: &Target) {
    let route = call
        .info
        .path
        .split_once("/proxy/")
        .filter(|_| !target.kind.namespaced);
    let parts = Vec::from_iter(
        route
            .unwrap_or_default()
            .1
            .split('/')
            .filter(|part| !part.is_empty()),
    );
    let [route, namespace, pod, ..] = parts[..] else {
        return;
    };
    let verb = match route {
        "exec" | "run" => AccessVerb::Exec,
        "attach" => AccessVerb::Attach,
        "portForward" => AccessVerb::Portforward,
        _ => return,
    };
    let pod = eventstore::Key::new("pods", namespace, pod);
    if call.replica().view().get(&pod).is_some() {
        call.registry().access_log().record(
            &call.sender(),
            verb,
            &pod,
            "requested through the node proxy",
        );
    }
}
