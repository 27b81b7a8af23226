//! Reads the failing containers' logs from a mirror's source, with the user's own kubeconfig.

use std::path::PathBuf;

use anyhow::Result;
use protocol::{ContainerRun, Diagnosis, Key};

use crate::commands::resource::escape;
use crate::kubeconfig;
use crate::rest::{Client, RequestError};

#[derive(clap::Args)]
pub struct Source {
    /// On a mirror: read logs from the source cluster, with this kubeconfig
    #[arg(long, value_name = "FILE", conflicts_with_all = ["output", "at", "revision"])]
    source_kubeconfig: Option<PathBuf>,
    /// The context in that kubeconfig [default: its current context]
    #[arg(long, value_name = "NAME", requires = "source_kubeconfig")]
    source_context: Option<String>,
}

impl Source {
    pub fn client(&self) -> Result<Option<Client>> {
        let Some(path) = &self.source_kubeconfig else {
            return Ok(None);
        };
        let mut kubeconfig = kubeconfig::read(std::slice::from_ref(path))?;
        crate::rest::transport::apply_proxy_variables(&mut kubeconfig);
        Client::new(&kubeconfig, self.source_context.as_deref()).map(Some)
    }
}

pub async fn add(source: &Client, diagnosis: &mut Diagnosis) {
    diagnosis.no_log = None;
    let own = (&diagnosis.pod, &diagnosis.run, &mut diagnosis.log);
    let root = diagnosis
        .path
        .last_mut()
        .map(|it| (&it.pod, &it.run, &mut it.log));
    for (pod, run, log) in [own].into_iter().chain(root) {
        let Some((pod, run)) = pod.as_ref().zip(run.as_ref()) else {
            continue;
        };
        match read(source, pod, run).await {
            Ok(lines) => *log = lines,
            Err(error) => {
                diagnosis.no_log = Some(format!("failed to read it from the source: {error}"))
            }
        }
    }
}

async fn read(source: &Client, pod: &Key, run: &ContainerRun) -> Result<Vec<String>, RequestError> {
    let path = format!(
        "/api/v1/namespaces/{}/pods/{}/log?container={}&previous={}&tailLines={}&limitBytes={}",
        escape(&pod.namespace),
        escape(&pod.name),
        escape(&run.container),
        run.previous,
        ContainerRun::TAIL_LINES,
        ContainerRun::TAIL_BYTES
    );
    let bytes = source.bytes(&path).await?;
    Ok(ContainerRun::distinct_lines(&String::from_utf8_lossy(
        &bytes,
    )))
}
