//! One URL's object store or directory, with the reads and deletions of single files.

use crate::causes;
use crate::checked::Checked;
use crate::client_state::{ClientState, ConditionalWrites};
use crate::cloud;
use crate::error::ArchiveError;
use crate::files::{StoredFile, file_error};
use bytes::Bytes;
use eventstore_disk::backup::{Base, BaseHead, FileError, Segment, SegmentHead};
use futures::StreamExt;
use object_store::local::LocalFileSystem;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use std::ffi::OsString;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;
use url::Url;
use uuid::Uuid;

/// What most heads of segments are read from. There may be hundreds of thousands, and a look reads them all.
const HEAD_BYTES: u64 = 4 << 10;
/// The same of a base's pages, whose heads have an event.
const BASE_HEAD_BYTES: u64 = 64 << 10;
/// Files that are read at once, ahead of where they are needed: a request takes long and a file is short.
pub(crate) const READS: usize = 8;

pub(crate) const MAIN_BRANCH: &str = "main";
pub(crate) const BRANCHES: &str = "branches";
pub(crate) const BRANCH_SELECTOR: &str = "#branch=";

/// All clusters' archives under one URL.
#[derive(Clone, Debug)]
pub struct Archive {
    pub url: String,
    pub store: Arc<dyn ObjectStore>,
    pub prefix: Path,
    /// See [`Self::remembering`].
    pub(crate) checked: Checked,
    /// The same store, if it can limit the length of a listing.
    pub(crate) pages: Option<cloud::Pages>,
    pub(crate) client: Arc<ClientState>,
    /// That of a `file://` URL.
    directory: Option<PathBuf>,
}

impl Archive {
    /// To write to: a directory that is not there yet is made, for this user alone, for Secrets are in what is archived.
    pub fn begin(url: &str) -> Result<Self, ArchiveError> {
        if let Ok(Ok(folder)) = Url::parse(url).map(|url| match url.scheme() {
            "file" => url.to_file_path(),
            _ => Err(()),
        }) {
            let mut made = DirBuilder::new();
            let made = made
                .recursive(true)
                .mode(private_files::PRIVATE)
                .create(&folder);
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
        Self::open_with(url, Vec::from_iter(std::env::vars_os()))
    }

    /// The same with these variables in place of the process's.
    pub fn open_with(
        url: &str,
        environment: Vec<(OsString, OsString)>,
    ) -> Result<Self, ArchiveError> {
        let no_url = |why: String| ArchiveError::Url {
            url: url.to_owned(),
            why,
        };
        let parsed = Url::parse(url).map_err(|error| no_url(error.to_string()))?;
        let failed = |error| ArchiveError::Store {
            url: url.to_owned(),
            error,
        };
        match parsed.scheme() {
            "file" => {
                let folder = parsed
                    .to_file_path()
                    .map_err(|()| no_url("it is not a local path".to_owned()))?;
                if !folder.is_dir() {
                    return Err(no_url(format!("{} is not a directory", folder.display())));
                }
                let store = LocalFileSystem::new_with_prefix(&folder).map_err(failed)?;
                Ok(Self {
                    directory: Some(folder),
                    ..Self::in_store(url, Arc::new(store.with_fsync(true)))
                })
            }
            "s3" | "gs" | "az" => {
                let bucket = cloud::open(&parsed, environment.into_iter()).map_err(failed)?;
                Ok(Self {
                    prefix: bucket.prefix,
                    pages: Some(bucket.pages),
                    client: ClientState::new(ConditionalWrites::Unknown),
                    ..Self::in_store(url, bucket.store)
                })
            }
            other => Err(no_url(format!("unknown scheme {other}"))),
        }
    }

    /// The store must enforce `PutMode::Create`, as a directory and memory do.
    pub fn in_store(url: &str, store: Arc<dyn ObjectStore>) -> Self {
        Self {
            url: url.to_owned(),
            store,
            prefix: Path::default(),
            checked: Checked::default(),
            pages: None,
            client: ClientState::new(ConditionalWrites::Enforced),
            directory: None,
        }
    }

    /// In this process's memory, as long as anybody holds it: the simulation has no files and no network of the machine.
    pub fn in_memory() -> Self {
        Self::in_store("memory:///", Arc::new(InMemory::new()))
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    /// The branch that its URL names.
    pub fn branch(&self) -> Option<&str> {
        Some(self.url.rsplit_once(BRANCH_SELECTOR)?.1)
    }

    /// None keeps what the URL names.
    #[must_use]
    pub fn on_branch(&self, name: Option<&str>) -> Self {
        let bare = self.url.split(BRANCH_SELECTOR).next().unwrap_or_default();
        Self {
            url: name.map_or(self.url.clone(), |name| {
                format!("{bare}{BRANCH_SELECTOR}{name}")
            }),
            ..self.clone()
        }
    }

    /// The same archive, which remembers what is read through it and its clones.
    #[must_use]
    pub fn remembering(&self) -> Self {
        self.with_memory(&Checked::remembering())
    }

    pub(crate) fn with_memory(&self, memory: &Checked) -> Self {
        Self {
            checked: memory.clone(),
            ..self.clone()
        }
    }

    /// Remembers the file that a load has failed in. False if the error names none, or one that was known.
    pub fn note_damage(&self, error: &ArchiveError) -> bool {
        self.checked.note_damage(error)
    }

    pub(crate) fn is_bucket(&self) -> bool {
        self.pages.is_some()
    }

    /// Converts a request's error, and retires the client if a new one might succeed.
    pub(crate) fn failed(&self) -> impl Fn(object_store::Error) -> ArchiveError + '_ {
        |error| {
            if causes::needs_new_client(&error) {
                self.client.retire();
            }
            self.error(error)
        }
    }

    /// For a request that valid credentials may lack the right to make. The client stays in use.
    pub(crate) fn error(&self, error: object_store::Error) -> ArchiveError {
        ArchiveError::Store {
            url: self.url.clone(),
            error,
        }
    }

    /// For a file that was listed. If it is gone, the listing is out of date.
    fn failed_to_read(&self, error: object_store::Error) -> ArchiveError {
        let error = self.failed()(error);
        if error.is_not_found() {
            self.checked.forget_listing();
        }
        error
    }

    /// The clusters that have an archive here.
    pub async fn clusters(&self) -> Result<Vec<Uuid>, ArchiveError> {
        let listed = self.store.list_with_delimiter(Some(&self.prefix)).await;
        let folders = listed.map_err(self.failed())?.common_prefixes;
        let names = folders.iter().filter_map(|folder| folder.filename());
        Ok(names.filter_map(|name| name.parse().ok()).collect())
    }

    /// One that is there.
    pub async fn stored(&self, name: Path) -> Result<StoredFile, ArchiveError> {
        let found = self.store.head(&name).await.map_err(self.failed())?;
        Ok(StoredFile {
            name,
            bytes: found.size,
        })
    }

    pub async fn read(&self, file: &StoredFile) -> Result<Bytes, ArchiveError> {
        self.checked.pace(file.bytes).await;
        let found = self.store.get(&file.name).await;
        let found = found.map_err(|error| self.failed_to_read(error))?;
        found.bytes().await.map_err(self.failed())
    }

    /// What a segment says it has.
    pub async fn segment_head(&self, file: &StoredFile) -> Result<SegmentHead, ArchiveError> {
        self.checked
            .head(file, self.head(file, HEAD_BYTES, Segment::read_head))
            .await
    }

    /// What a page of a base says it has.
    pub async fn base_head(&self, file: &StoredFile) -> Result<BaseHead, ArchiveError> {
        self.checked
            .head(file, self.head(file, BASE_HEAD_BYTES, Base::read_head))
            .await
    }

    async fn head<H>(
        &self,
        file: &StoredFile,
        most_bytes: u64,
        read: impl Fn(&[u8]) -> Result<H, FileError>,
    ) -> Result<H, ArchiveError> {
        // No store gives a range of nothing.
        if file.bytes == 0 {
            return Err(file_error(file)(FileError::Truncated));
        }
        let range = 0..most_bytes.min(file.bytes);
        let beginning = self.store.get_range(&file.name, range).await;
        match read(&beginning.map_err(|error| self.failed_to_read(error))?) {
            // A base's has an event, which may have changed many objects.
            Err(FileError::Truncated) if file.bytes > most_bytes => read(&self.read(file).await?),
            head => head,
        }
        .map_err(file_error(file))
    }

    /// In a directory, makes the folder of the cluster that `name` belongs to private. The directory itself may have other uses.
    pub(crate) async fn make_private(&self, name: &Path) -> Result<(), ArchiveError> {
        let (Some(directory), Some((cluster, _))) =
            (&self.directory, name.as_ref().split_once('/'))
        else {
            return Ok(());
        };

        let folder = directory.join(cluster);
        let cause = format!("failed to create {}", folder.display());
        // A network share may block.
        let created = tokio::task::spawn_blocking(move || private_files::own_directory(&folder));
        let created = created.await.unwrap_or_else(|error| Err(error.into()));
        created.map_err(|error| {
            self.failed()(object_store::Error::Generic {
                store: "LocalFileSystem",
                source: format!("{cause}: {error}").into(),
            })
        })
    }

    /// Files that are gone already are no error.
    pub async fn remove(
        &self,
        files: impl IntoIterator<Item = StoredFile>,
    ) -> Result<(), ArchiveError> {
        let names: Vec<_> = files.into_iter().map(|file| Ok(file.name)).collect();
        let mut removed = self
            .store
            .delete_stream(futures::stream::iter(names).boxed());
        while let Some(one) = removed.next().await {
            match one {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(self.error(error)),
            }
        }
        Ok(())
    }

    /// Where the chosen branch keeps its history and keys.
    pub(crate) fn folder(&self, cluster: Uuid) -> Path {
        match self.branch() {
            None | Some(MAIN_BRANCH) => self.root(cluster),
            Some(name) => self.root(cluster).join(BRANCHES).join(name),
        }
    }

    pub(crate) fn root(&self, cluster: Uuid) -> Path {
        self.prefix.clone().join(cluster.to_string())
    }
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
            error.contains(&format!("{} is not a directory", there.display())),
            "{error}"
        );
        assert!(!folder.path().join("backups").exists());
        Archive::begin(&url).unwrap();
        Archive::open(&url).unwrap();
        let error = Archive::begin("file://elsewhere/x").unwrap_err();
        assert!(error.to_string().contains("invalid archive URL"), "{error}");
    }

    #[tokio::test]
    async fn only_the_clusters_folder_is_made_private_in_a_directory_that_existed() {
        use std::fs::{self, Permissions};
        use std::os::unix::fs::PermissionsExt;

        let directory = tempfile::tempdir().unwrap();
        let (new, old) = (Uuid::from_u128(1), Uuid::from_u128(2));
        let folder = |cluster: Uuid| directory.path().join(cluster.to_string());
        let mode = |path: PathBuf| path.metadata().unwrap().permissions().mode() & 0o777;
        fs::create_dir(folder(old)).unwrap();
        for path in [directory.path().to_owned(), folder(old)] {
            fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
        }

        let archive = Archive::begin(&format!("file://{}", directory.path().display())).unwrap();
        for cluster in [new, old] {
            let name = archive.root(cluster).join("events").join("1");
            assert!(archive.put_new(&name, "a".into()).await.unwrap());
            assert_eq!(mode(folder(cluster)), 0o700);
            assert!(private_files::is_marker(
                &folder(cluster).join(".gitignore")
            ));
        }

        assert_eq!(mode(directory.path().to_owned()), 0o755);
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 2);
    }

    /// A restore takes hours, and one request that hangs must not end it.
    #[test]
    fn a_request_that_hangs_is_tried_again() {
        let timeout = ClientOptions::new().get_config_value(&ClientConfigKey::Timeout);
        let timeout = timeout.unwrap();
        let seconds = timeout.strip_suffix('s').unwrap().parse().unwrap();
        let hangs = std::time::Duration::from_secs(seconds);
        assert!(cloud::RETRY >= 3 * hangs, "{timeout}");
    }
}
