//! Checks a CRI runtime that somebody else runs (`--container-runtime-endpoint`) before the agent uses it.

use std::path::{Path, PathBuf};

use agent_protocol::cri;
use serde_json::Value;
use thiserror::Error;
use tokio::net::UnixStream;
use tonic::Code;

use super::cri::CriRuntime;

#[derive(Debug, Error)]
#[error("cannot use the container runtime at {socket}: {cause}")]
pub struct EndpointError {
    pub socket: PathBuf,
    pub cause: String,
}

/// What the runtime says of its configuration. Only containerd says any of it, and not every release all.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Settings {
    pub cni_config_dir: Option<PathBuf>,
    pub snapshotter: Option<String>,
    pub sandbox_image: Option<String>,
}

/// The socket of `unix:///run/crio/crio.sock`, or of the bare path.
pub fn parse_endpoint(text: &str) -> Result<PathBuf, String> {
    let path = Path::new(text.trim_prefix("unix://"));
    if path.is_absolute() {
        Ok(path.to_owned())
    } else {
        Err("expected a unix socket, such as unix:///run/containerd/containerd.sock".into())
    }
}

/// The runtime must serve CRI v1 with images, and be ready. Its network need not be, because the agent may have to configure it first.
/// `cni_config_dir`: where the agent writes the CNI configuration, if it does.
pub async fn check(
    socket: &Path,
    cni_config_dir: Option<&Path>,
) -> Result<Settings, EndpointError> {
    let failed = |cause: String| EndpointError {
        socket: socket.to_owned(),
        cause,
    };
    // gRPC would hide the cause behind "transport error".
    let connected = UnixStream::connect(socket).await;
    drop(connected.map_err(|error| failed(format!("{error}; is it running?")))?);
    let answers = CriRuntime::new(socket).describe().await;
    let (version, status) = answers.map_err(|status| match status.code() {
        Code::Unimplemented => failed(
            "it does not serve CRI v1; containerd needs version 1.6, and must not list cri in disabled_plugins".into(),
        ),
        _ => failed(status.message().to_owned()),
    })?;
    judge(&version, &status, cni_config_dir).map_err(failed)
}

fn judge(
    version: &cri::VersionResponse,
    status: &cri::StatusResponse,
    cni_config_dir: Option<&Path>,
) -> Result<Settings, String> {
    if version.runtime_api_version != "v1" {
        let found = &version.runtime_api_version;
        return Err(format!("it serves CRI {found:?}, and the agent needs v1"));
    }
    let mut conditions = status.status.iter().flat_map(|status| &status.conditions);
    match conditions.find(|condition| condition.r#type == "RuntimeReady") {
        Some(ready) if ready.status => {}
        Some(ready) => {
            return Err(format!(
                "it is not ready: {}: {}",
                ready.reason, ready.message
            ));
        }
        None => return Err("it does not report the condition RuntimeReady".into()),
    }
    let config = status.info.get("config");
    let config: Value =
        (config.and_then(|text| serde_json::from_str(text).ok())).unwrap_or_default();
    let setting = |value: &Value| {
        value
            .as_str()
            .filter(|text| !text.is_empty())
            .map(str::to_owned)
    };
    let settings = Settings {
        cni_config_dir: setting(&config["cni"]["confDir"]).map(PathBuf::from),
        snapshotter: setting(&config["containerd"]["snapshotter"]),
        sandbox_image: setting(&config["sandboxImage"]),
    };
    // Otherwise pods would get addresses of another network, which no other node routes.
    if let (Some(theirs), Some(ours)) = (&settings.cni_config_dir, cni_config_dir)
        && theirs != ours
        && !theirs.canonicalize().is_ok_and(|resolved| resolved == ours)
    {
        let (theirs, ours) = (theirs.display(), ours.display());
        return Err(format!(
            "it reads its CNI configuration from {theirs}; set its conf_dir to {ours}, or use --pod-network cni"
        ));
    }
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_unix_socket() {
        for (text, expected) in [
            ("unix:///run/a.sock", Some("/run/a.sock")),
            ("/run/a.sock", Some("/run/a.sock")),
            ("unix://run/a.sock", None),
            ("tcp://127.0.0.1:1", None),
            ("", None),
        ] {
            assert_eq!(parse_endpoint(text).ok(), expected.map(PathBuf::from));
        }
    }

    #[test]
    fn the_runtime_must_be_v1_ready_and_on_the_agents_network() {
        let config = r#"{"cni": {"confDir": "/none/net.d"}}"#;
        for (api, ready, config, ours, expected) in [
            ("v1", Some(true), config, Some("/none/net.d"), ""),
            ("v1", Some(true), config, None, ""),
            ("v1", Some(true), "", Some("/data/cni"), ""),
            (
                "v1",
                Some(true),
                config,
                Some("/data/cni"),
                "set its conf_dir to /data/cni",
            ),
            ("v1alpha2", Some(true), "", None, "needs v1"),
            ("v1", Some(false), "", None, "not ready: Broken: no disk"),
            ("v1", None, "", None, "does not report"),
        ] {
            let version = cri::VersionResponse {
                runtime_api_version: api.into(),
                ..Default::default()
            };
            let conditions = Vec::from_iter(ready.map(|status| cri::RuntimeCondition {
                r#type: "RuntimeReady".into(),
                status,
                reason: "Broken".into(),
                message: "no disk".into(),
            }));
            let status = cri::StatusResponse {
                status: Some(cri::RuntimeStatus { conditions }),
                info: [("config".to_owned(), config.to_owned())].into(),
                ..Default::default()
            };
            let error = judge(&version, &status, ours.map(Path::new)).err();
            let error = error.unwrap_or_default();
            assert!(error.contains(expected), "{error}");
            assert_eq!(error.is_empty(), expected.is_empty(), "{error}");
        }
    }

    #[tokio::test]
    async fn a_missing_socket_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let error = check(&dir.path().join("cri.sock"), None).await.unwrap_err();
        let error = error.to_string();
        assert!(error.contains("cri.sock: No such file"), "{error}");
    }
}
