//! An in-memory container runtime for tests. Containers run until they are stopped, or exit as the test sets.

use std::sync::Mutex;

use super::*;
use crate::Timestamp;
use crate::runtime::observed::{Container, Sandbox, State};

#[derive(Default)]
pub struct FakeRuntime {
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    sandboxes: Vec<(String, Sandbox)>,
    containers: Vec<(String, Container)>,
    /// Calls that changed something, in order.
    calls: Vec<String>,
    /// Images that are not there, and can't be pulled.
    missing: Vec<String>,
    /// Seconds that a container takes to obey SIGTERM.
    obeys_after_s: u32,
    next: u32,
    keeps_sandboxes: bool,
    /// By command. Other commands succeed.
    exit_codes: BTreeMap<String, Result<i32, RuntimeError>>,
    stats: Vec<ContainerStats>,
    refuses_reopen: bool,
    ignores_stop_signals: bool,
    stored: Vec<StoredImage>,
    /// By uid.
    names: BTreeMap<String, PodSummary>,
    start_time: Duration,
    /// The ids of the containers that no stop ends.
    hung: BTreeSet<String>,
}

impl FakeRuntime {
    pub fn calls(&self) -> Vec<String> {
        self.inner.lock().unwrap().calls.clone()
    }

    pub fn take_image(&self, reference: &str) {
        self.inner
            .lock()
            .unwrap()
            .missing
            .push(reference.to_owned());
    }

    /// An image as if it had been pulled, whose id is its reference.
    pub fn store_image(&self, reference: &str, size_bytes: u64) {
        self.inner.lock().unwrap().stored.push(StoredImage {
            id: reference.to_owned(),
            names: vec![format!("{reference}@sha256:0")],
            size_bytes,
            pinned: false,
        });
    }

    pub fn give_images(&self) {
        self.inner.lock().unwrap().missing.clear();
    }

    pub fn starts_after(&self, time: Duration) {
        self.inner.lock().unwrap().start_time = time;
    }

    pub fn obeys_after(&self, seconds: u32) {
        self.inner.lock().unwrap().obeys_after_s = seconds;
    }

    /// A stop of this container never returns, as when its shim hangs.
    pub fn hang(&self, id: &str) {
        self.inner.lock().unwrap().hung.insert(id.to_owned());
    }

    /// From now on no sandbox can be removed, or again all can.
    pub fn keep_sandboxes(&self, keep: bool) {
        self.inner.lock().unwrap().keeps_sandboxes = keep;
    }

    pub fn answer_exec(&self, command: &str, exit_code: Result<i32, RuntimeError>) {
        let mut inner = self.inner.lock().unwrap();
        inner.exit_codes.insert(command.to_owned(), exit_code);
    }

    pub fn set_stats(&self, stats: Vec<ContainerStats>) {
        self.inner.lock().unwrap().stats = stats;
    }

    pub fn ignore_stop_signals(&self) {
        self.inner.lock().unwrap().ignores_stop_signals = true;
    }

    pub fn refuse_reopen(&self, refuse: bool) {
        self.inner.lock().unwrap().refuses_reopen = refuse;
    }

    /// Ends the running container of that name.
    pub fn exit(&self, name: &str, exit_code: i32, at: Timestamp) {
        for (_, container) in &mut self.inner.lock().unwrap().containers {
            if container.name == name && container.state == State::Running {
                container.state = State::Exited;
                container.exit_code = exit_code;
                container.finished_at = Some(at);
            }
        }
    }

    fn call(&self, text: String) {
        self.inner.lock().unwrap().calls.push(text);
    }
}

#[async_trait]
impl ContainerRuntime for FakeRuntime {
    async fn version(&self) -> Result<String, RuntimeError> {
        Ok("fake://1".into())
    }

    async fn status(&self) -> Result<RuntimeStatus, RuntimeError> {
        Ok(RuntimeStatus::default())
    }

    async fn writable_layers(&self, _: &str) -> Result<Vec<WritableLayer>, RuntimeError> {
        Ok(Vec::new())
    }

    async fn container_stats(&self) -> Result<Vec<ContainerStats>, RuntimeError> {
        Ok(self.inner.lock().unwrap().stats.clone())
    }

    async fn list(&self) -> Result<BTreeMap<String, PodSummary>, RuntimeError> {
        let inner = self.inner.lock().unwrap();
        let mut pods = BTreeMap::<_, PodSummary>::new();
        for (uid, sandbox) in &inner.sandboxes {
            let pod = pods
                .entry(uid.clone())
                .or_insert_with(|| inner.names[uid].clone());
            pod.has_ready_sandbox |= sandbox.ready;
        }
        for (uid, container) in &inner.containers {
            let pod = pods.entry(uid.clone()).or_default();
            pod.is_running |= container.state == State::Running;
            pod.fingerprint
                .push((container.id.clone(), container.state as i32));
        }
        Ok(pods)
    }

    async fn sandbox_ids(&self) -> Result<BTreeSet<String>, RuntimeError> {
        let inner = self.inner.lock().unwrap();
        Ok(inner
            .sandboxes
            .iter()
            .map(|(_, one)| one.id.clone())
            .collect())
    }

    async fn observe(&self, uid: &str) -> Result<Observed, RuntimeError> {
        let inner = self.inner.lock().unwrap();
        let sandboxes = inner
            .sandboxes
            .iter()
            .filter(|(of, _)| of == uid)
            .map(|(_, one)| one.clone())
            .collect();
        let containers = inner
            .containers
            .iter()
            .filter(|(of, _)| of == uid)
            .map(|(_, one)| one.clone())
            .collect();
        Ok(Observed {
            sandboxes,
            containers,
        })
    }

    async fn run_sandbox(
        &self,
        config: PodSandboxConfig,
        _handler: &str,
    ) -> Result<String, RuntimeError> {
        let metadata = config.metadata.unwrap();
        let names = PodSummary {
            namespace: metadata.namespace,
            name: metadata.name,
            ..PodSummary::default()
        };
        self.inner
            .lock()
            .unwrap()
            .names
            .insert(metadata.uid.clone(), names);
        let mut id = format!("sandbox-{}", metadata.attempt);
        let is_other = |(uid, _): &(String, Sandbox)| *uid != metadata.uid;
        if self.inner.lock().unwrap().sandboxes.iter().any(is_other) {
            id = format!("{}-{id}", metadata.uid);
        }
        self.call(format!("run {id}"));
        let sandbox = Sandbox {
            id: id.clone(),
            attempt: metadata.attempt,
            ready: true,
            ips: vec!["10.9.9.9".into()],
        };
        self.inner
            .lock()
            .unwrap()
            .sandboxes
            .push((metadata.uid, sandbox));
        Ok(id)
    }

    async fn stop_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        let mut inner = self.inner.lock().unwrap();
        for (_, sandbox) in inner
            .sandboxes
            .iter_mut()
            .filter(|(_, sandbox)| sandbox.id == id)
        {
            sandbox.ready = false;
        }
        Ok(())
    }

    async fn remove_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        self.call(format!("remove {id}"));
        if self.inner.lock().unwrap().keeps_sandboxes {
            return Err(RuntimeError::Failed("busy".into()));
        }
        self.inner
            .lock()
            .unwrap()
            .sandboxes
            .retain(|(_, sandbox)| sandbox.id != id);
        Ok(())
    }

    async fn create_container(
        &self,
        sandbox_id: &str,
        config: ContainerConfig,
        sandbox: PodSandboxConfig,
    ) -> Result<String, RuntimeError> {
        let mut inner = self.inner.lock().unwrap();
        inner.next += 1;
        let stop_signal = stop_signal::from_cri(config.stop_signal());
        let stop_signal = stop_signal.filter(|_| !inner.ignores_stop_signals);
        let metadata = config.metadata.unwrap();
        let id = format!("{}-{}", metadata.name, metadata.attempt);
        inner.calls.push(format!("create {id}"));
        let namespaces = config
            .linux
            .and_then(|linux| linux.security_context?.namespace_options);
        if let Some(namespaces) = namespaces.filter(|one| !one.target_id.is_empty()) {
            let (mode, target) = (namespaces.pid(), &namespaces.target_id);
            inner.calls.push(format!("pid {mode:?} {target}"));
        }
        let container = Container {
            id: id.clone(),
            name: metadata.name,
            sandbox_id: sandbox_id.to_owned(),
            attempt: metadata.attempt,
            state: State::Created,
            spec_hash: config.annotations[ANNOTATION_HASH].clone(),
            backoff_s: config.annotations[ANNOTATION_BACKOFF].parse().unwrap(),
            image: config.image.unwrap().image,
            image_id: String::new(),
            created_at: Timestamp::UNIX_EPOCH,
            started_at: None,
            finished_at: None,
            exit_code: 0,
            user: None,
            stop_signal,
            reason: String::new(),
            message: String::new(),
        };
        inner
            .containers
            .push((sandbox.metadata.unwrap().uid, container));
        Ok(id)
    }

    async fn start_container(&self, id: &str) -> Result<(), RuntimeError> {
        let time = self.inner.lock().unwrap().start_time;
        if !time.is_zero() {
            tokio::time::sleep(time).await;
        }
        for (_, container) in &mut self.inner.lock().unwrap().containers {
            if container.id == id {
                container.state = State::Running;
                container.started_at = Some(Timestamp::UNIX_EPOCH);
            }
        }
        Ok(())
    }

    async fn wait_for_stop_signals(&self) {}

    async fn stop_container(&self, id: &str, grace_s: u32) -> Result<(), RuntimeError> {
        let obeys_after_s = self.inner.lock().unwrap().obeys_after_s;
        self.call(format!("stop {id} {grace_s}"));
        if self.inner.lock().unwrap().hung.contains(id) {
            std::future::pending::<()>().await;
        }
        tokio::time::sleep(Duration::from_secs(u64::from(obeys_after_s.min(grace_s)))).await;
        let mut inner = self.inner.lock().unwrap();
        for (_, container) in inner
            .containers
            .iter_mut()
            .filter(|(_, container)| container.id == id)
        {
            container.state = State::Exited;
            container.exit_code = if obeys_after_s > grace_s { 137 } else { 0 };
        }
        Ok(())
    }

    async fn remove_container(&self, id: &str) -> Result<(), RuntimeError> {
        self.call(format!("remove {id}"));
        self.inner
            .lock()
            .unwrap()
            .containers
            .retain(|(_, container)| container.id != id);
        Ok(())
    }

    async fn update_container_resources(
        &self,
        id: &str,
        resources: agent_protocol::cri::LinuxContainerResources,
    ) -> Result<(), RuntimeError> {
        let (quota, memory) = (resources.cpu_quota, resources.memory_limit_in_bytes);
        self.call(format!("update {id} {quota} {memory}"));
        Ok(())
    }

    async fn exec(
        &self,
        id: &str,
        command: &[String],
        _: Duration,
    ) -> Result<ExecOutput, RuntimeError> {
        let command = command.join(" ");
        self.call(format!("exec {id} {command}"));
        let result = self.inner.lock().unwrap().exit_codes.get(&command).cloned();
        Ok(ExecOutput {
            exit_code: result.unwrap_or(Ok(0))?,
            ..ExecOutput::default()
        })
    }

    async fn stream_url(&self, _: StreamRequest) -> Result<String, RuntimeError> {
        Err(RuntimeError::Failed("no streaming server".into()))
    }

    async fn reopen_log(&self, id: &str) -> Result<(), RuntimeError> {
        self.call(format!("reopen {id}"));
        if self.inner.lock().unwrap().refuses_reopen {
            return Err(RuntimeError::Failed("busy".into()));
        }
        Ok(())
    }

    async fn list_images(&self) -> Result<Vec<StoredImage>, RuntimeError> {
        Ok(self.inner.lock().unwrap().stored.clone())
    }

    async fn images_in_use(&self) -> Result<BTreeSet<String>, RuntimeError> {
        let inner = self.inner.lock().unwrap();
        Ok(inner
            .containers
            .iter()
            .map(|(_, one)| one.image.clone())
            .collect())
    }

    async fn remove_image(&self, id: &str) -> Result<(), RuntimeError> {
        self.call(format!("remove image {id}"));
        self.inner
            .lock()
            .unwrap()
            .stored
            .retain(|image| image.id != id);
        Ok(())
    }

    async fn image_filesystem(&self) -> Result<Option<ImageFilesystem>, RuntimeError> {
        Ok(None)
    }

    async fn cgroup_driver(&self) -> Result<Option<CgroupDriver>, RuntimeError> {
        Ok(None)
    }

    async fn image(&self, reference: &str) -> Result<Option<Image>, RuntimeError> {
        let missing = self
            .inner
            .lock()
            .unwrap()
            .missing
            .iter()
            .any(|missing| missing == reference);
        Ok((!missing).then(|| Image {
            id: reference.to_owned(),
            ..Image::default()
        }))
    }

    async fn pull(
        &self,
        reference: &str,
        _: Option<AuthConfig>,
        _: PodSandboxConfig,
    ) -> Result<(), RuntimeError> {
        self.call(format!("pull {reference}"));
        match self.image(reference).await? {
            Some(_) => Ok(()),
            None => Err(RuntimeError::Failed("no such host".into())),
        }
    }
}
