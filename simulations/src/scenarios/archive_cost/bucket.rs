//! A versioned bucket in memory that counts its requests as S3 bills them.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};

const NAMES_PER_PAGE: usize = 1_000;

#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub writes: u64,
    pub listings: u64,
    pub reads: u64,
    /// The event files and their delete markers that listings have passed.
    pub passed: u64,
}

#[derive(Debug, Default)]
pub struct State {
    pub counts: Counts,
    pub refuses_deletion: bool,
    /// Every name that was ever written.
    names: BTreeSet<Path>,
}

#[derive(Clone, Debug, Default)]
pub struct Bucket {
    files: Arc<InMemory>,
    pub state: Arc<Mutex<State>>,
}

impl Bucket {
    fn count(&self, change: impl FnOnce(&mut Counts)) {
        change(&mut self.state.lock().unwrap().counts);
    }

    /// A page is counted when its first name is taken.
    fn list_after(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        let prefix = prefix.cloned().unwrap_or_default();
        let mut state = self.state.lock().unwrap();
        let later = state
            .names
            .range(offset.max(&prefix)..)
            .filter(|it| *it > offset);
        let names = Vec::from_iter(
            later
                .take_while(|it| it.as_ref().starts_with(prefix.as_ref()))
                .cloned(),
        );
        state.counts.listings += 1;
        if prefix.filename() == Some("events") {
            state.counts.passed += names.len() as u64;
        }
        let files = self.files.clone();
        let present = stream::iter(names).filter_map(move |name| {
            let files = files.clone();
            async move { files.head(&name).await.ok() }
        });
        let bucket = self.clone();
        let counted = present.enumerate().map(move |(number, file)| {
            if number > 0 && number.is_multiple_of(NAMES_PER_PAGE) {
                bucket.count(|it| it.listings += 1);
            }
            Ok(file)
        });
        counted.boxed()
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a counting bucket")
    }
}

#[async_trait]
impl ObjectStore for Bucket {
    async fn put_opts(
        &self,
        name: &Path,
        file: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        self.count(|it| it.writes += 1);
        self.state.lock().unwrap().names.insert(name.clone());
        self.files.put_opts(name, file, options).await
    }

    async fn put_multipart_opts(
        &self,
        name: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.files.put_multipart_opts(name, options).await
    }

    async fn get_opts(&self, name: &Path, options: GetOptions) -> Result<GetResult> {
        self.count(|it| it.reads += 1);
        self.files.get_opts(name, options).await
    }

    fn delete_stream(
        &self,
        names: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        if !self.state.lock().unwrap().refuses_deletion {
            return self.files.delete_stream(names);
        }
        let refuse = |name: Result<Path>| {
            Err(object_store::Error::PermissionDenied {
                path: name?.to_string(),
                source: "AccessDenied".into(),
            })
        };
        names.map(refuse).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.list_after(prefix, &Path::default())
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        self.list_after(prefix, offset)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.count(|it| it.listings += 1);
        self.files.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.files.copy_opts(from, to, options).await
    }
}
