//! Where backups lie: files of a cluster's history under a URL, on a disk or in an object store.
//!
//! `<url>/<cluster id>/events/<first revision>` are segments, in a row; `<url>/<cluster id>/base/<revision>-<page>` the bases, for clusters
//! whose history no longer went back to their founding when the archive was begun, or to where it was broken off. A file is written once and
//! never changed, so any number of writers can work on one archive: the first wins, and what the others would have written is the same
//! history. Small segments become longer ones in time, which say so by their names (`contents`), and only then go (`merge`). A damaged file
//! stays as well: what it had is written beside it (`write`).
//!
//! What is in the files is `eventstore_disk::backup`'s.

pub mod archiver;
mod chains;
mod cloud;
mod contents;
mod defects;
pub(crate) mod download;
pub mod integrity;
pub mod load;
pub mod merge;
pub mod opener;
mod verify;
pub mod write;

pub use archiver::{Archiving, OfStore, keep};
pub use archiver::{METHOD_ARCHIVED, SEGMENT_BYTES, Shown, begun, shown, told};
pub use chains::{Chains, Moment};
pub use contents::{Contents, SegmentName, Stored};
pub use defects::{Gap, Wrong};
pub use load::{BaseFiles, Chain, Loaded, load};
pub use merge::merge;
pub use verify::{Report, Verified, verify};
pub use write::{Next, Source, Written, write};

use bytes::Bytes;
use eventstore_disk::backup::{Base, BaseHead, FileError, LoadError, Segment, SegmentHead};
use futures::StreamExt;
use object_store::aws::AmazonS3Builder;
use object_store::local::LocalFileSystem;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode, PutOptions, PutPayload, RetryConfig};
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;
use std::time::Duration;
use url::Url;
use uuid::Uuid;

/// What most heads of segments are read from. There may be hundreds of thousands, and a look reads them all.
const HEAD_BYTES: u64 = 4 << 10;
/// The same of a base's pages, whose heads have an event.
const BASE_HEAD_BYTES: u64 = 64 << 10;
/// Files that are read at once, ahead of where they are needed: a request takes long and a file is short.
const READS: usize = 8;
/// For how long a request that failed is tried again: several times the 30 s after which one that hangs fails. Those are object_store's, and
/// are not made fewer, for a whole file has to go up in them. For gs and az its own three minutes stay.
const RETRY: Duration = Duration::from_secs(120);

#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error("'{url}' is no URL of an archive: {why}; say file:///DIR or s3://BUCKET/PREFIX")]
    Url { url: String, why: String },
    #[error("{url}: {error}{}", without_credentials(.error))]
    Store {
        url: String,
        error: object_store::Error,
    },
    #[error("{file}: {error}")]
    File { file: String, error: FileError },
    #[error("{file}: {error}")]
    Load { file: String, error: LoadError },
    #[error("{0}")]
    Source(String),
    #[error("{0}")]
    Asked(String),
}

/// Where S3's credentials are missing, object_store asks the cloud's machine that this may be: nobody would guess it from what comes of that.
fn without_credentials(error: &object_store::Error) -> &'static str {
    // Wherever AWS_METADATA_ENDPOINT leads.
    const MACHINES: &str = "/latest/api/token";
    match error.to_string().contains(MACHINES) {
        true => {
            ". There are no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (and AWS_REGION, or AWS_ENDPOINT for a server of \
             your own)"
        }
        false => "",
    }
}

impl ArchiveError {
    /// The archive has revisions that this cluster has not, though it was looked at with all that was acknowledged.
    pub fn ahead(archived: u64) -> Self {
        Self::of_another_history(&format!(
            "the archive reaches revision {archived}, and this cluster does not"
        ))
    }

    fn of_another_history(what: &str) -> Self {
        Self::Asked(format!(
            "{what}. This cluster's disks were put back to an earlier state, or another one writes there: archive to another URL, or move what \
             that one has of this cluster out of the way"
        ))
    }

    /// The file is not there any more: segments become longer ones while others read.
    pub fn is_gone(&self) -> bool {
        let Self::Store { error, .. } = self else {
            return false;
        };
        matches!(error, object_store::Error::NotFound { .. })
    }

    /// The store did not answer, or could not. What it refuses, or does not have, is another error.
    fn may_pass(&self) -> bool {
        let Self::Store { error, .. } = self else {
            return false;
        };
        matches!(error, object_store::Error::Generic { .. })
    }
}

/// All clusters' archives under one URL.
#[derive(Clone, Debug)]
pub struct Archive {
    pub url: String,
    pub store: Arc<dyn ObjectStore>,
    pub prefix: Path,
}

impl Archive {
    /// To write to: a directory that is not there yet is made, for this user alone, for Secrets are in what is archived.
    pub fn begin(url: &str) -> Result<Self, ArchiveError> {
        if let Ok(Ok(folder)) = Url::parse(url).map(|url| match url.scheme() {
            "file" => url.to_file_path(),
            _ => Err(()),
        }) {
            let mut made = DirBuilder::new();
            let made = made.recursive(true).mode(0o700).create(&folder);
            made.map_err(|error| ArchiveError::Url {
                url: url.to_owned(),
                why: format!("{}: {error}", folder.display()),
            })?;
        }
        Self::open(url)
    }

    /// To read from. Credentials and endpoints of object stores come from the environment, as their own tools take them: `AWS_ACCESS_KEY_ID`,
    /// `AWS_ENDPOINT`, `GOOGLE_SERVICE_ACCOUNT`, `AZURE_STORAGE_ACCOUNT_NAME` and so on.
    pub fn open(url: &str) -> Result<Self, ArchiveError> {
        let no_url = |why: String| ArchiveError::Url {
            url: url.to_owned(),
            why,
        };
        let parsed = Url::parse(url).map_err(|error| no_url(error.to_string()))?;
        let failed = |error| ArchiveError::Store {
            url: url.to_owned(),
            error,
        };
        let (store, prefix): (Arc<dyn ObjectStore>, Path) = match parsed.scheme() {
            "file" => {
                let folder = parsed
                    .to_file_path()
                    .map_err(|()| no_url("it names no directory of this machine".to_owned()))?;
                if !folder.is_dir() {
                    return Err(no_url(format!("{} is no directory", folder.display())));
                }
                let store = LocalFileSystem::new_with_prefix(&folder).map_err(failed)?;
                (Arc::new(store.with_fsync(true)), Path::default())
            }
            "s3" => {
                let retry = RetryConfig {
                    retry_timeout: RETRY,
                    ..RetryConfig::default()
                };
                let store = AmazonS3Builder::from_env()
                    .with_url(url)
                    .with_retry(retry)
                    .build()
                    .map_err(failed)?;
                // This encodes the URL's path a second time. Existing archives lie under such prefixes.
                (Arc::new(store), Path::from(parsed.path()))
            }
            "gs" | "az" => {
                let settings = cloud::settings(parsed.scheme(), std::env::vars_os());
                let (store, prefix) =
                    object_store::parse_url_opts(&parsed, settings).map_err(failed)?;
                (Arc::from(store), prefix)
            }
            other => return Err(no_url(format!("{other} is not known"))),
        };
        Ok(Self {
            url: url.to_owned(),
            store,
            prefix,
        })
    }

    /// In this process's memory, as long as anybody holds it: the simulation has no files and no network of the machine.
    pub fn in_memory() -> Self {
        Self {
            url: "memory:///".to_owned(),
            store: Arc::new(InMemory::new()),
            prefix: Path::default(),
        }
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    fn failed(&self) -> impl Fn(object_store::Error) -> ArchiveError + '_ {
        |error| ArchiveError::Store {
            url: self.url.clone(),
            error,
        }
    }

    /// The clusters that have an archive here.
    pub async fn clusters(&self) -> Result<Vec<Uuid>, ArchiveError> {
        let listed = self.store.list_with_delimiter(Some(&self.prefix)).await;
        let folders = listed.map_err(self.failed())?.common_prefixes;
        let names = folders.iter().filter_map(|folder| folder.filename());
        Ok(names.filter_map(|name| name.parse().ok()).collect())
    }

    /// One that is there.
    pub async fn stored(&self, name: Path) -> Result<Stored, ArchiveError> {
        let found = self.store.head(&name).await.map_err(self.failed())?;
        Ok(Stored {
            name,
            bytes: found.size,
        })
    }

    pub async fn read(&self, file: &Stored) -> Result<Bytes, ArchiveError> {
        let found = self.store.get(&file.name).await.map_err(self.failed())?;
        found.bytes().await.map_err(self.failed())
    }

    /// What a segment says it has.
    pub async fn segment_head(&self, file: &Stored) -> Result<SegmentHead, ArchiveError> {
        self.head(file, HEAD_BYTES, Segment::read_head).await
    }

    /// What a page of a base says it has.
    pub async fn base_head(&self, file: &Stored) -> Result<BaseHead, ArchiveError> {
        self.head(file, BASE_HEAD_BYTES, Base::read_head).await
    }

    async fn head<H>(
        &self,
        file: &Stored,
        most_bytes: u64,
        read: impl Fn(&[u8]) -> Result<H, FileError>,
    ) -> Result<H, ArchiveError> {
        // No store gives a range of nothing.
        if file.bytes == 0 {
            return Err(of_file(file)(FileError::Short));
        }
        let range = 0..most_bytes.min(file.bytes);
        let beginning = self.store.get_range(&file.name, range).await;
        match read(&beginning.map_err(self.failed())?) {
            // A base's has an event, which may have changed many objects.
            Err(FileError::Short) if file.bytes > most_bytes => read(&self.read(file).await?),
            head => head,
        }
        .map_err(of_file(file))
    }

    /// Writes a file that is not there yet; false: it is.
    pub async fn put_new(&self, name: &Path, content: PutPayload) -> Result<bool, ArchiveError> {
        let options = PutOptions::from(PutMode::Create);
        match self.store.put_opts(name, content, options).await {
            Ok(_) => Ok(true),
            Err(object_store::Error::AlreadyExists { .. }) => Ok(false),
            Err(error) => Err(self.failed()(error)),
        }
    }

    /// Files that are gone already are no error.
    pub async fn remove(
        &self,
        files: impl IntoIterator<Item = Stored>,
    ) -> Result<(), ArchiveError> {
        let names: Vec<_> = files.into_iter().map(|file| Ok(file.name)).collect();
        let mut removed = self
            .store
            .delete_stream(futures::stream::iter(names).boxed());
        while let Some(one) = removed.next().await {
            match one {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(self.failed()(error)),
            }
        }
        Ok(())
    }

    fn folder(&self, cluster: Uuid) -> Path {
        self.prefix.clone().join(cluster.to_string())
    }
}

fn of_file(file: &Stored) -> impl FnOnce(FileError) -> ArchiveError {
    let file = file.name.to_string();
    move |error| ArchiveError::File { file, error }
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::{ClientConfigKey, ClientOptions};

    #[test]
    fn only_what_writes_makes_the_directory() {
        let folder = tempfile::tempdir().unwrap();
        let there = folder.path().join("backups/here");
        let url = format!("file://{}", there.display());
        let error = Archive::open(&url).unwrap_err().to_string();
        assert!(
            error.contains(&format!("{} is no directory", there.display())),
            "{error}"
        );
        assert!(!folder.path().join("backups").exists());
        Archive::begin(&url).unwrap();
        Archive::open(&url).unwrap();
        let error = Archive::begin("file://elsewhere/x").unwrap_err();
        assert!(error.to_string().contains("no URL"), "{error}");
    }

    /// A restore takes hours, and one request that hangs must not end it.
    #[test]
    fn a_request_that_hangs_is_tried_again() {
        let timeout = ClientOptions::new().get_config_value(&ClientConfigKey::Timeout);
        let timeout = timeout.unwrap();
        let seconds = timeout.strip_suffix('s').unwrap().parse().unwrap();
        let hangs = std::time::Duration::from_secs(seconds);
        assert!(RETRY >= 3 * hangs, "{timeout}");
    }
}
