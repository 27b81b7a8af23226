//! Opens an archive with a timeout, because opening a directory on an unreachable network share can block forever.
//!
//! The open runs on a thread of its own, at most one at a time. It is not one of the runtime's blocking threads, because shutdown waits for those.
//! A directory is opened for each use, which checks that it is still mounted. A bucket's client is kept, with its credentials and connections.

use super::checked::Checked;
use super::{Archive, ArchiveError};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, oneshot};
use tokio::time::timeout;
use url::Url;
use uuid::Uuid;

/// Past it whoever archives says that nothing answers.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

type Opened = Result<Archive, ArchiveError>;

/// Opens the same archive again and again. Clones take turns.
#[derive(Clone)]
pub struct Opener {
    open: Arc<dyn Fn() -> Opened + Send + Sync>,
    state: Arc<Mutex<State>>,
    may_block: bool,
}

#[derive(Default)]
struct State {
    /// An open that has timed out, and has not returned yet.
    in_flight: Option<oneshot::Receiver<Opened>>,
    /// The last archive that was opened, if it is a bucket.
    bucket: Option<Archive>,
}

impl Opener {
    pub fn of(open: impl Fn() -> Opened + Send + Sync + 'static) -> Self {
        Self {
            open: Arc::new(open),
            state: Arc::default(),
            may_block: true,
        }
    }

    /// Uses no thread.
    pub fn fixed(archive: Archive) -> Self {
        Self {
            may_block: false,
            ..Self::of(move || Ok(archive.clone()))
        }
    }

    /// A directory is made once. One that was there and is gone lies on a disk that is not mounted: what was written in its place would fill
    /// this server's own disk, and be hidden when the other one is back.
    pub fn at(url: &str) -> Self {
        Self::creating_if(url, || true)
    }

    /// `is_new`: the directory has not been used before this start either.
    pub fn creating_if(url: &str, is_new: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        let (url, was_there) = (url.to_owned(), AtomicBool::new(false));
        Self::of(move || {
            let opened = if was_there.load(Ordering::Relaxed) || !is_new() {
                Archive::open(&url).map_err(|error| match error {
                    ArchiveError::Url { why, .. } => {
                        unmounted(&url, &format!("no longer exists: {why}"))
                    }
                    other => other,
                })
            } else {
                Archive::begin(&url)
            };
            if opened.is_ok() {
                was_there.store(true, Ordering::Relaxed);
            }
            opened
        })
    }

    /// Also refuses a directory that lacks the folder of the cluster which `archived` names, because that is how an empty mount point looks.
    pub fn expecting(self, archived: impl Fn() -> Option<Uuid> + Send + Sync + 'static) -> Self {
        Self::of(move || {
            let archive = (self.open)()?;
            let url = Url::parse(archive.url())
                .ok()
                .filter(|it| it.scheme() == "file");
            let directory = url.and_then(|it| it.to_file_path().ok());
            let Some((directory, cluster)) = directory.zip(archived()) else {
                return Ok(archive);
            };

            match directory.join(cluster.to_string()).try_exists() {
                Ok(true) => Ok(archive),
                Ok(false) => Err(unmounted(
                    archive.url(),
                    "no longer has this cluster's archive",
                )),
                Err(error) => Err(failed(&format!("{}: {error}", directory.display()))),
            }
        })
    }

    pub async fn archive(&self) -> Opened {
        if self.may_block {
            self.within(OPEN_TIMEOUT).await
        } else {
            (self.open)()
        }
    }

    async fn within(&self, limit: Duration) -> Opened {
        let opening = async {
            let mut state = self.state.lock().await;
            if let Some(kept) = state.bucket.as_ref().filter(|it| !it.client.is_retired()) {
                // Its users share the client, but no listing.
                return Ok(kept.with_memory(&Checked::default()));
            }

            let answer = match &mut state.in_flight {
                Some(answer) => answer,
                idle => idle.insert(on_a_thread(self.open.clone())?),
            };
            let opened = answer.await;
            state.in_flight = None;

            let opened = opened.unwrap_or_else(|_| Err(failed(&"failed to open the archive")));
            state.bucket = opened.as_ref().ok().filter(|it| it.is_bucket()).cloned();
            opened
        };
        timeout(limit, opening).await.unwrap_or_else(|_| {
            Err(failed(
                &"timed out opening the archive; if it is on a network share, check that the share's server is reachable",
            ))
        })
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

fn unmounted(url: &str, finding: &str) -> ArchiveError {
    ArchiveError::Refused(format!(
        "{url} {finding}. Mount its file system. If the archive is lost, begin a new one on this server with 'reckon backup create --backup {url}', \
         and archiving resumes"
    ))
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
        let opener = Opener::of(move || {
            count.fetch_add(1, Ordering::Relaxed);
            hangs.lock().unwrap().recv().unwrap();
            Ok(Archive::in_memory())
        });
        for _ in 0..3 {
            let error = opener.within(Duration::from_millis(10)).await;
            let error = error.unwrap_err().to_string();
            assert!(error.contains("timed out opening the archive"), "{error}");
        }
        answer.send(()).unwrap();
        opener.archive().await.unwrap();
        assert_eq!(begun.load(Ordering::Relaxed), 1);
        answer.send(()).unwrap();
        opener.archive().await.unwrap();
        assert_eq!(begun.load(Ordering::Relaxed), 2);
    }

    #[tokio::test]
    async fn a_directory_that_is_gone_is_not_made_again() {
        let folder = tempfile::tempdir().unwrap();
        let there = folder.path().join("share/backups");
        let opener = Opener::at(&format!("file://{}", there.display()));
        let other = opener.clone();
        opener.archive().await.unwrap();
        // Secrets are in it.
        assert_eq!(
            fs::metadata(&there).unwrap().permissions().mode() & 0o777,
            0o700
        );
        fs::remove_dir(&there).unwrap();
        for opener in [&opener, &other] {
            let error = opener.archive().await.unwrap_err().to_string();
            assert!(error.contains("no longer exists"), "{error}");
            assert!(!there.exists());
        }
        fs::create_dir(&there).unwrap();
        opener.archive().await.unwrap();
    }

    #[tokio::test]
    async fn a_directory_without_the_clusters_archive_is_left_alone() {
        let folder = tempfile::tempdir().unwrap();
        let url = format!("file://{}", folder.path().display());
        let cluster = Uuid::from_u128(7);
        Opener::at(&url).expecting(|| None).archive().await.unwrap();

        let opener = Opener::at(&url).expecting(move || Some(cluster));
        fs::create_dir(folder.path().join("lost+found")).unwrap();
        let error = opener.archive().await.unwrap_err().to_string();
        assert!(
            error.contains(&format!("'reckon backup create --backup {url}'")),
            "{error}"
        );

        fs::create_dir(folder.path().join(cluster.to_string())).unwrap();
        opener.archive().await.unwrap();

        let bucket = Opener::fixed(Archive::in_memory()).expecting(move || Some(cluster));
        bucket.archive().await.unwrap();
    }
}
