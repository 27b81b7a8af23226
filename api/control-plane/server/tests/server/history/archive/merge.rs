//! Archives whose small files become longer ones, while others write and read them, and wherever that is stopped.

use super::chains::{Scene, Was};
use super::*;
use archive::write::find_end;
use archive::{Chains, SegmentName, StoreSource, load, merge, verify};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result as StoredFile,
};
use std::fmt;

/// An object store whose caller is stopped before it changes more than so many files.
#[derive(Debug)]
struct Stopping {
    of: Arc<InMemory>,
    changes: Arc<AtomicUsize>,
    /// Files that any list has named.
    listed: Arc<AtomicUsize>,
    /// What is there and can't be read.
    cold: Option<Path>,
    /// Reads that fail before one works again.
    fails: Arc<AtomicUsize>,
    unstored: Arc<Unstored>,
}

/// How many of the next writes store nothing.
#[derive(Debug, Default)]
pub struct Unstored {
    /// They are answered as S3's 409 ConditionalRequestConflict is.
    pub conflicts: AtomicUsize,
    /// They are acknowledged.
    pub lost: AtomicUsize,
}

/// Takes one of them; false: none is left.
fn take(left: &AtomicUsize) -> bool {
    let taken = left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
        left.checked_sub(1)
    });
    taken.is_ok()
}

impl Stopping {
    fn change(changes: &AtomicUsize) -> StoredFile<()> {
        if take(changes) {
            Ok(())
        } else {
            Err(object_store::Error::NotImplemented {
                operation: "anything more".to_owned(),
                implementer: "a store whose caller was stopped".to_owned(),
            })
        }
    }

    fn count(
        &self,
        files: BoxStream<'static, StoredFile<ObjectMeta>>,
    ) -> BoxStream<'static, StoredFile<ObjectMeta>> {
        let listed = self.listed.clone();
        files
            .inspect(move |_| {
                listed.fetch_add(1, Ordering::Relaxed);
            })
            .boxed()
    }
}

impl fmt::Display for Stopping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("stopping")
    }
}

#[async_trait]
impl ObjectStore for Stopping {
    async fn put_opts(
        &self,
        at: &Path,
        file: PutPayload,
        how: PutOptions,
    ) -> StoredFile<PutResult> {
        Self::change(&self.changes)?;
        if take(&self.unstored.conflicts) {
            return Err(object_store::Error::AlreadyExists {
                path: at.to_string(),
                source: "409 ConditionalRequestConflict".into(),
            });
        }
        if take(&self.unstored.lost) {
            return InMemory::new().put_opts(at, file, how).await;
        }
        self.of.put_opts(at, file, how).await
    }

    async fn put_multipart_opts(
        &self,
        at: &Path,
        how: PutMultipartOptions,
    ) -> StoredFile<Box<dyn MultipartUpload>> {
        self.of.put_multipart_opts(at, how).await
    }

    async fn get_opts(&self, at: &Path, how: GetOptions) -> StoredFile<GetResult> {
        if self.cold.as_ref() == Some(at) && !how.head {
            return Err(object_store::Error::PermissionDenied {
                path: at.to_string(),
                source: "it is in cold storage".into(),
            });
        }
        if !how.head && take(&self.fails) {
            return Err(object_store::Error::Generic {
                store: "stopping",
                source: "it does not answer".into(),
            });
        }
        self.of.get_opts(at, how).await
    }

    fn delete_stream(
        &self,
        files: BoxStream<'static, StoredFile<Path>>,
    ) -> BoxStream<'static, StoredFile<Path>> {
        let (of, changes) = (self.of.clone(), self.changes.clone());
        files
            .then(move |file| {
                let (of, changes) = (of.clone(), changes.clone());
                async move {
                    Self::change(&changes)?;
                    let mut one = of.delete_stream(stream::iter([file]).boxed());
                    one.next().await.unwrap()
                }
            })
            .boxed()
    }

    fn list(&self, under: Option<&Path>) -> BoxStream<'static, StoredFile<ObjectMeta>> {
        self.count(self.of.list(under))
    }

    fn list_with_offset(
        &self,
        under: Option<&Path>,
        behind: &Path,
    ) -> BoxStream<'static, StoredFile<ObjectMeta>> {
        self.count(self.of.list_with_offset(under, behind))
    }

    async fn list_with_delimiter(&self, under: Option<&Path>) -> StoredFile<ListResult> {
        self.of.list_with_delimiter(under).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, how: CopyOptions) -> StoredFile<()> {
        self.of.copy_opts(from, to, how).await
    }
}

/// The same files, for one who is stopped after so many changes.
pub fn stopping(of: &Arc<InMemory>, changes: usize) -> (Archive, Arc<AtomicUsize>) {
    let listed = Arc::<AtomicUsize>::default();
    let store = Stopping {
        unstored: Arc::default(),
        of: of.clone(),
        changes: Arc::new(changes.into()),
        listed: listed.clone(),
        cold: None,
        fails: Arc::default(),
    };
    let archive = Archive::in_store("memory:///", Arc::new(store));
    (archive, listed)
}

pub fn with_unstored_writes(unstored: Arc<Unstored>) -> Archive {
    let store = Stopping {
        unstored,
        of: Arc::default(),
        changes: Arc::new(usize::MAX.into()),
        listed: Arc::default(),
        cold: None,
        fails: Arc::default(),
    };
    Archive::in_store("memory:///", Arc::new(store))
}

/// The same files, one of which a bucket's rule has moved to where nobody can read it at once.
pub fn with_cold(of: &Arc<InMemory>, file: Path) -> Archive {
    let store = Stopping {
        unstored: Arc::default(),
        of: of.clone(),
        changes: Arc::new(usize::MAX.into()),
        listed: Arc::default(),
        cold: Some(file),
        fails: Arc::default(),
    };
    Archive::in_store("memory:///", Arc::new(store))
}

/// The same files, and how many reads of them are to fail.
pub fn failing(of: &Arc<InMemory>) -> (Archive, Arc<AtomicUsize>) {
    let fails = Arc::<AtomicUsize>::default();
    let store = Stopping {
        unstored: Arc::default(),
        of: of.clone(),
        changes: Arc::new(usize::MAX.into()),
        listed: Arc::default(),
        cold: None,
        fails: fails.clone(),
    };
    let archive = Archive::in_store("memory:///", Arc::new(store));
    (archive, fails)
}

/// Archived after each of so many writes, as the leader does.
async fn many(scene: &mut Scene, files: usize) -> Vec<Was> {
    let mut moments = Vec::new();
    for number in 0..files {
        moments.push(scene.write(&number.to_string()).await);
        scene.archive().await;
    }
    moments
}

async fn names(archive: &Archive, cluster: Uuid) -> Vec<String> {
    let contents = archive.contents(cluster).await.unwrap();
    contents.segments.keys().map(ToString::to_string).collect()
}

/// How many files begin at or after a test's first write. The files of the default objects vary in number and size.
fn files_since(first: &Was, names: &[String]) -> usize {
    let is_later = |name: &&String| name[..20].parse::<u64>().unwrap() >= first.revision;
    names.iter().filter(is_later).count()
}

/// One stretch of which nothing is wrong, and that ends there.
pub async fn is_whole(scene: &Scene, archive: &Archive) {
    let cluster = scene.server.replica().view().cluster;
    let chains = Chains::of(archive, cluster).await.unwrap();
    let [chain] = &chains.all[..] else {
        panic!("{chains:?}");
    };
    assert_eq!(
        (chain.first(), chain.last()),
        (1, *scene.written.last().unwrap())
    );
    let place = tempfile::tempdir_in(scene.folder.path()).unwrap();
    let report = verify(archive, &chains, place.path(), |_| {})
        .await
        .unwrap();
    assert_eq!(report.wrong, Vec::<String>::new());
    let sound = &report.sound[0];
    assert_eq!(
        (sound.digest.to_string(), sound.events),
        (scene.digests.last().unwrap().clone(), chain.events())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn many_small_files_become_few() {
    let mut scene = Scene::begin().await;
    let cluster = scene.server.replica().view().cluster;
    let moments = many(&mut scene, 30).await;
    let archive = scene.archive.clone();
    let before = names(&archive, cluster).await;
    assert!(before.len() >= 30, "{before:?}");
    is_whole(&scene, &archive).await;
    scene
        .restores(Some(&moments[7].revision.to_string()), &moments[7], 29)
        .await;

    merge(&archive, cluster, None).await.unwrap();
    let after = names(&archive, cluster).await;
    assert!(files_since(&moments[0], &after) <= 8, "{after:?}");
    assert_eq!(after.last(), before.last(), "the newest is as it was");
    is_whole(&scene, &archive).await;
    for was in [&moments[0], &moments[7], &moments[29]] {
        scene
            .restores(Some(&was.revision.to_string()), was, 29)
            .await;
    }

    // Who writes on finds the end, and so does the next merge.
    for _ in 0..3 {
        many(&mut scene, 10).await;
        merge(&archive, cluster, None).await.unwrap();
        is_whole(&scene, &archive).await;
    }
    let after = names(&archive, cluster).await;
    assert!(files_since(&moments[0], &after) <= 12, "{after:?}");
}

/// As a server does that archives.
#[tokio::test(flavor = "multi_thread")]
async fn whoever_leads_makes_them_few() {
    let mut scene = Scene::begin().await;
    let cluster = scene.server.replica().view().cluster;
    let moments = many(&mut scene, 20).await;
    let are_few = async || files_since(&moments[0], &names(&scene.archive, cluster).await) <= 8;
    archive_until(&scene.server, &scene.archive, Policy::default(), are_few).await;
    // The archiver has recorded the archive's identity.
    scene.archive().await;
    is_whole(&scene, &scene.archive).await;
}

/// After any change that it makes, and then by the next who does it.
#[tokio::test(flavor = "multi_thread")]
async fn wherever_it_is_stopped_nothing_is_lost() {
    let mut scene = Scene::begin().await;
    let cluster = scene.server.replica().view().cluster;
    let small = Arc::new(InMemory::new());
    (scene.archive, _) = stopping(&small, usize::MAX);
    many(&mut scene, 12).await;
    let (unbroken, _) = stopping(&Arc::new(small.fork()), usize::MAX);
    merge(&unbroken, cluster, None).await.unwrap();
    let expected = names(&unbroken, cluster).await;
    for changes in 0.. {
        let store = Arc::new(small.fork());
        let (archive, _) = stopping(&store, changes);
        let stopped = merge(&archive, cluster, None).await;
        let (archive, _) = stopping(&store, usize::MAX);
        is_whole(&scene, &archive).await;
        merge(&archive, cluster, None).await.unwrap();
        assert_eq!(names(&archive, cluster).await, expected, "{changes}");
        is_whole(&scene, &archive).await;
        if stopped.is_ok() {
            assert!(changes > 8, "a new file, and those that go");
            break;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn several_may_do_it_while_others_read() {
    let mut scene = Scene::begin().await;
    let cluster = scene.server.replica().view().cluster;
    scene.archive = Archive::in_memory();
    many(&mut scene, 10).await;
    let merging = [0, 1].map(|_| {
        let archive = scene.archive.clone();
        tokio::spawn(async move {
            loop {
                match merge(&archive, cluster, None).await {
                    Ok(()) => {}
                    Err(error) => assert!(error.is_not_found(), "{error}"),
                }
                tokio::task::yield_now().await;
            }
        })
    });
    for _ in 0..8 {
        many(&mut scene, 8).await;
        for _ in 0..20 {
            let chains = scene.chains().await;
            assert_eq!((chains.all.len(), chains.wrong.len()), (1, 0), "{chains:?}");
        }
        is_whole(&scene, &scene.archive).await;
    }
    for merging in merging {
        merging.abort();
        let ended = merging.await;
        assert!(ended.is_err_and(|error| error.is_cancelled()));
    }
}

/// What was listed before is loaded to where it ended, though its files are no more and others have more.
#[tokio::test(flavor = "multi_thread")]
async fn who_began_to_read_before_reads_on() {
    let mut scene = Scene::begin().await;
    let cluster = scene.server.replica().view().cluster;
    // Otherwise the first write shares a file with default objects, whose order and size vary.
    scene.archive().await;
    many(&mut scene, 10).await;
    let before = scene.chains().await.all.remove(0);
    many(&mut scene, 10).await;
    merge(&scene.archive, cluster, None).await.unwrap();
    let there = names(&scene.archive, cluster).await;
    // The 20 small files are one, apart from the newest. The large files of the default objects come before.
    let merged: Vec<&str> = there[there.len() - 2].split('-').collect();
    let [first, last] = [merged[0], merged[1]].map(|part| part.parse::<u64>().unwrap());
    assert!(first + 9 <= before.last(), "{there:?}");
    assert_eq!(last, before.last() + 9, "{there:?}");
    let directory = FileDirectory::open(scene.folder.path().join("loaded")).unwrap();
    let loaded = load(&scene.archive, &before, &directory, "state", |_| {});
    let loaded = loaded.await.unwrap();
    assert_eq!(
        (loaded.view.revision, loaded.view.digest, loaded.events),
        (before.last(), before.digest(), before.events())
    );
}

#[tokio::test]
async fn the_last_files_are_found_without_listing_all() {
    let folder = tempfile::tempdir().unwrap();
    let (by_name, listed) = stopping(&Arc::new(InMemory::new()), usize::MAX);
    for archive in [&by_name, &begun(&folder)] {
        // A directory may list in the order in which they were made.
        for first in (1..=22).map(|number| number * 7 % 23) {
            let name = archive.segment_name(Uuid::nil(), SegmentName::of_first(first));
            let empty = PutPayload::new();
            assert!(archive.put_new(&name, empty).await.unwrap());
        }
        let found = archive.segments_from(Uuid::nil(), 18).await.unwrap();
        let firsts: Vec<u64> = found.keys().map(|name| name.first).collect();
        assert_eq!(firsts, [18, 19, 20, 21, 22]);
    }
    assert_eq!(listed.load(Ordering::Relaxed), 5);
}

/// Whoever comes to lead lists what is near its end.
#[tokio::test(flavor = "multi_thread")]
async fn the_end_is_found_without_listing_all() {
    let mut scene = Scene::begin().await;
    let store = Arc::new(InMemory::new());
    let listed;
    (scene.archive, listed) = stopping(&store, usize::MAX);
    for number in 0..1_200 {
        let patch = json!({"data": {"number": number.to_string()}});
        let path = format!("{MAPS}/often");
        assert_eq!(scene.server.json("PATCH", &path, patch).await.0, 200);
    }
    let one_each = StoreSource {
        segment_bytes: 1,
        ..scene.source()
    };
    let first = write(&scene.archive, &one_each, None, |_| {})
        .await
        .unwrap();
    assert!(first.files > 1_200);
    listed.store(0, Ordering::Relaxed);
    let left = async |newest| {
        find_end(&scene.archive, first.cluster, newest)
            .await
            .unwrap()
    };
    let found = left(first.revision).await;
    let again = write(&scene.archive, &one_each, found.as_ref(), |_| {}).await;
    let again = again.unwrap();
    assert_eq!((again.revision, again.files), (first.revision, 0));
    assert!(listed.load(Ordering::Relaxed) <= 1_025, "{listed:?}");
    // However far back it is.
    assert_eq!(left(1 << 40).await, Some(again));
}
