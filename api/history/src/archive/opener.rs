//! Opens an archive where that may hang: a network share that does not answer keeps whoever looks at it for as long as it likes.
//!
//! That is a thread of its own, and never a second one as long as the first has not come back. It is none of the runtime's: those are few, and
//! a server that stops waits for all of them.

use super::{Archive, ArchiveError};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// Past it whoever archives says that nothing answers.
const ANSWERS: Duration = Duration::from_secs(10);

type Opened = Result<Archive, ArchiveError>;

/// Opens the same archive again and again.
pub struct Opening {
    open: Arc<dyn Fn() -> Opened + Send + Sync>,
    /// What was begun and has not come back yet.
    under_way: Option<oneshot::Receiver<Opened>>,
}

/// Each waits for its own.
impl Clone for Opening {
    fn clone(&self) -> Self {
        Self {
            open: self.open.clone(),
            under_way: None,
        }
    }
}

impl Opening {
    pub fn of(open: impl Fn() -> Opened + Send + Sync + 'static) -> Self {
        Self {
            open: Arc::new(open),
            under_way: None,
        }
    }

    /// A directory is made once. One that was there and is gone lies on a disk that is not mounted: what was written in its place would fill
    /// this server's own disk, and be hidden when the other one is back.
    pub fn at(url: &str) -> Self {
        let (url, was_there) = (url.to_owned(), AtomicBool::new(false));
        Self::of(move || {
            let opened = match was_there.load(Ordering::Relaxed) {
                true => Archive::open(&url).map_err(|error| match error {
                    ArchiveError::Url { why, .. } => ArchiveError::Asked(format!(
                        "{url} was there and is not any more: {why}. Mount what it lies on, or make the directory again"
                    )),
                    other => other,
                }),
                false => Archive::begin(&url),
            };
            if opened.is_ok() {
                was_there.store(true, Ordering::Relaxed);
            }
            opened
        })
    }

    pub async fn archive(&mut self) -> Opened {
        self.within(ANSWERS).await
    }

    async fn within(&mut self, limit: Duration) -> Opened {
        let mut opening = match self.under_way.take() {
            Some(opening) => opening,
            None => on_a_thread(self.open.clone())?,
        };
        let answer = timeout(limit, &mut opening).await;
        match answer {
            Ok(opened) => opened.unwrap_or_else(|_| Err(failed(&"it could not be opened"))),
            Err(_) => {
                self.under_way = Some(opening);
                Err(failed(
                    &"what the archive lies on does not answer: it may be a network share whose server is gone",
                ))
            }
        }
    }
}

fn on_a_thread(
    open: Arc<dyn Fn() -> Opened + Send + Sync>,
) -> Result<oneshot::Receiver<Opened>, ArchiveError> {
    let (sender, receiver) = oneshot::channel();
    let runtime = Handle::current();
    let work = move || {
        // Clients of object stores may ask for it.
        let _within = runtime.enter();
        // Whoever asked may have gone.
        drop(sender.send(open()));
    };
    let thread = thread::Builder::new().name("archive".to_owned());
    let begun = thread.spawn(work).map_err(|error| failed(&error))?;
    // Nobody waits for its end but the one who is told.
    drop(begun);
    Ok(receiver)
}

fn failed(why: &dyn std::fmt::Display) -> ArchiveError {
    ArchiveError::Source(why.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;
    use std::sync::atomic::AtomicUsize;
    use std::sync::{Mutex, mpsc};

    /// On the only thread that the runtime has.
    #[tokio::test]
    async fn what_hangs_is_told_and_not_begun_again() {
        let (answer, hangs) = mpsc::channel();
        let (hangs, begun) = (Mutex::new(hangs), Arc::new(AtomicUsize::new(0)));
        let count = begun.clone();
        let mut opening = Opening::of(move || {
            count.fetch_add(1, Ordering::Relaxed);
            hangs.lock().unwrap().recv().unwrap();
            Ok(Archive::in_memory())
        });
        for _ in 0..3 {
            let error = opening.within(Duration::from_millis(10)).await;
            let error = error.unwrap_err().to_string();
            assert!(error.contains("does not answer"), "{error}");
        }
        answer.send(()).unwrap();
        opening.archive().await.unwrap();
        assert_eq!(begun.load(Ordering::Relaxed), 1);
        answer.send(()).unwrap();
        opening.archive().await.unwrap();
        assert_eq!(begun.load(Ordering::Relaxed), 2);
    }

    #[tokio::test]
    async fn a_directory_that_is_gone_is_not_made_again() {
        let folder = tempfile::tempdir().unwrap();
        let there = folder.path().join("share/backups");
        let mut opening = Opening::at(&format!("file://{}", there.display()));
        let mut other = opening.clone();
        opening.archive().await.unwrap();
        // Secrets are in it.
        assert_eq!(
            fs::metadata(&there).unwrap().permissions().mode() & 0o777,
            0o700
        );
        fs::remove_dir(&there).unwrap();
        for opening in [&mut opening, &mut other] {
            let error = opening.archive().await.unwrap_err().to_string();
            assert!(error.contains("is not any more"), "{error}");
            assert!(!there.exists());
        }
        fs::create_dir(&there).unwrap();
        opening.archive().await.unwrap();
    }
}
