//! Runs the task that keeps a pod's service account tokens, from its worker's start until the pod has ended.

use super::Worker;
use crate::session::tokens::TokenSource;

impl Worker {
    pub(super) fn watch_tokens(&mut self) {
        if self.memory.ended {
            if let Some(task) = self.token_refresh.take() {
                task.abort();
            }
            return;
        }
        if self.token_refresh.is_some() || TokenSource::all(&self.desired.pod).is_empty() {
            return;
        }
        let (context, pod) = (self.context.clone(), self.desired.pod.clone());
        let (tokens, handle) = (self.tokens.clone(), self.handle.clone());
        let task = tokio::spawn(tasks::finite("token-refresh", async move {
            let changed = || handle.refresh();
            let warn = |reason: &str, message: String| {
                context.event(&pod, "Warning", reason, message, "");
            };
            context.tokens.keep(&pod, &tokens, &changed, &warn).await;
        }));
        self.token_refresh = Some(task.abort_handle());
    }
}
