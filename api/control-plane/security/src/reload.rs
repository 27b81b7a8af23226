//! Reloads a configuration file when its content changes.
//!
//! The file is polled, which also follows a rename over it and a changed symbolic link.

use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;
use tokio::task::AbortHandle;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What the last valid content of a file was parsed to. Cheap to clone.
pub(crate) struct Reloaded<T>(Arc<RwLock<Arc<T>>>);

impl<T> Clone for Reloaded<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: Send + Sync + 'static> Reloaded<T> {
    /// Parses the file now, and again after each change. The first error is returned, with the file's name; a later one is logged, and the
    /// old value stays.
    pub fn start(
        path: &Path,
        background: &mut Vec<AbortHandle>,
        mut parse: impl FnMut(&[u8]) -> Result<T, String> + Send + 'static,
    ) -> Result<Self, String> {
        let content = std::fs::read(path).map_err(|error| error.to_string());
        let value = content.as_deref().map_err(String::clone);
        let value = value.and_then(&mut parse);
        let value = value.map_err(|why| format!("{}: {why}", path.display()))?;
        let reloaded = Self(Arc::new(RwLock::new(Arc::new(value))));
        let shared = reloaded.clone();
        let apply = move |content: &[u8]| {
            let value = Arc::new(parse(content)?);
            *shared.0.write().unwrap_or_else(PoisonError::into_inner) = value;
            Ok(())
        };
        background.push(follow(path, content, Box::new(apply)));
        Ok(reloaded)
    }

    pub fn current(&self) -> Arc<T> {
        let value = self.0.read().unwrap_or_else(PoisonError::into_inner);
        value.clone()
    }
}

type Apply = Box<dyn FnMut(&[u8]) -> Result<(), String> + Send>;

fn follow(path: &Path, mut last: Result<Vec<u8>, String>, mut apply: Apply) -> AbortHandle {
    let path = path.to_owned();
    let task = tokio::spawn(tasks::endless("configuration-reload", async move {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let content = tokio::fs::read(&path).await;
            let content = content.map_err(|error| error.to_string());
            if content == last {
                continue;
            }
            last = content;
            let path = path.display();
            match last.as_deref().map_err(String::clone).and_then(&mut apply) {
                Ok(()) => tracing::info!(%path, "reloaded a configuration file"),
                Err(error) => tracing::error!(
                    %path,
                    error,
                    "failed to reload a configuration file; keeping the previous configuration"
                ),
            }
        }
    }));
    task.abort_handle()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_change_is_loaded_and_an_invalid_one_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("number");
        let parse = |content: &[u8]| {
            let number = String::from_utf8_lossy(content).parse::<u32>();
            number.map_err(|_| "not a number".to_owned())
        };
        std::fs::write(&path, "x").unwrap();
        let error = Reloaded::start(&path, &mut Vec::new(), parse).err();
        assert_eq!(error, Some(format!("{}: not a number", path.display())));

        std::fs::write(&path, "1").unwrap();
        let number = Reloaded::start(&path, &mut Vec::new(), parse).unwrap();
        for (content, expected) in [("2", 2), ("x", 2), ("3", 3)] {
            std::fs::write(&path, content).unwrap();
            tokio::time::sleep(3 * POLL_INTERVAL).await;
            assert_eq!(*number.current(), expected, "{content}");
        }
    }
}
