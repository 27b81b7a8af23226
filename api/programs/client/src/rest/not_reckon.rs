//! Says that a server is another Kubernetes, and where its mirror is.

use std::path::Path;

use http::Method;
use protocol::shell_quote;
use serde_json::Value;
use types::json::text;

use super::Server;

const LOCAL: &str = "reckon-mirror/admin.kubeconfig";
const OF_THE_CHART: &str = "/api/v1/services?labelSelector=app.kubernetes.io/name%3Dreckon-mirror";

/// None if it is Reckon, or does not tell.
pub(super) async fn describe(server: &Server) -> Option<String> {
    let version = server
        .call(Method::GET, "/version", &Value::Null)
        .await
        .ok()?;
    let version = version["gitVersion"]
        .as_str()
        .filter(|it| !it.contains("reckon"))?;
    let next = if Path::new(LOCAL).exists() {
        format!("There is a mirror in this directory: use --kubeconfig {LOCAL}")
    } else {
        let services = server
            .call(Method::GET, OF_THE_CHART, &Value::Null)
            .await
            .unwrap_or_default();
        match ["namespace", "name"]
            .map(|it| shell_quote(text(&services["items"][0]["metadata"][it])))
        {
            [_, name] if name.is_empty() => {
                "Use the kubeconfig that 'reckon mirror' prints".to_owned()
            }
            [namespace, name] => format!(
                "It runs a mirror: use --server after 'kubectl -n {namespace} port-forward service/{name} 6490'"
            ),
        }
    };
    Some(format!(
        "{} is Kubernetes {version}, not Reckon. {next}",
        server.url()
    ))
}
