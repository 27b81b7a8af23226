//! Imports the image archives of a directory into containerd with `ctr`, because CRI has no call for it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::time::Duration;

use flate2::bufread::MultiGzDecoder;
use tokio::process::Command;
use tokio::time::timeout;

use super::ImageError;
use crate::runtime::ContainerRuntime;

/// An archive of some gigabytes on a slow disk.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(600);
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Imports what a directory holds, each file once in each of its versions.
pub struct Importer {
    dir: PathBuf,
    ctr: PathBuf,
    socket: PathBuf,
    snapshotter: String,
    /// `ctr` works only with containerd.
    is_containerd: bool,
    /// From containerd 2 on, `ctr` must be told to import by itself; the transfer service unpacks only for overlayfs.
    needs_local_flag: bool,
    /// Below containerd's root, so that it goes with the images.
    record: PathBuf,
    /// On the file system that the runtime unpacks to.
    pub unpacked: Option<PathBuf>,
    /// File name to size and time of change.
    done: BTreeMap<String, (u64, u64)>,
}

impl Importer {
    pub fn new(
        dir: PathBuf,
        ctr: PathBuf,
        socket: PathBuf,
        snapshotter: &str,
        record: PathBuf,
    ) -> Self {
        let done = fs::read(&record)
            .ok()
            .and_then(|bytes| serde_json::from_slice(&bytes).ok())
            .unwrap_or_default();
        Importer {
            dir,
            ctr,
            socket,
            snapshotter: snapshotter.to_owned(),
            is_containerd: true,
            unpacked: None,
            needs_local_flag: false,
            record,
            done,
        }
    }

    pub fn for_containerd(mut self, major_version: u32) -> Self {
        self.needs_local_flag = major_version >= 2;
        self
    }

    /// Each archive is then reported as an error.
    pub fn for_other_runtime(mut self) -> Self {
        self.is_containerd = false;
        self
    }

    /// Imports what is new or has changed. What could not be imported is tried again when it changes.
    pub async fn scan(&mut self) {
        for (name, stamp) in self.new_files() {
            let path = self.dir.join(&name);
            match self.import(&path).await {
                Ok(()) => tracing::info!(archive = %path.display(), "imported an image archive"),
                Err(error) => {
                    tracing::warn!(%error, "failed to import an image archive; it is retried when the file changes")
                }
            }
            self.done.insert(record_key(&name), stamp);
            let text = serde_json::to_vec(&self.done).unwrap_or_default();
            if let Err(error) = fs::write(&self.record, text) {
                tracing::warn!(%error, "failed to save the list of imported archives; they will be imported again at the next start");
            }
        }
    }

    /// Builds the pause image at `archive` and imports it, unless the runtime has it.
    pub async fn provide_pause(
        &self,
        runtime: &dyn ContainerRuntime,
        archive: &Path,
    ) -> Result<(), ImageError> {
        if let Ok(Some(_)) = runtime.image(super::PAUSE_IMAGE).await {
            return Ok(());
        }
        super::build_pause(archive)?;
        self.import(archive).await
    }

    fn new_files(&self) -> Vec<(String, (u64, u64))> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.dir).into_iter().flatten().flatten() {
            let Ok(name) = entry.file_name().into_string() else {
                continue;
            };
            let archive = [".tar", ".tar.gz", ".tgz"]
                .iter()
                .any(|end| name.ends_with(end));
            let Ok(metadata) = entry.metadata() else {
                continue;
            };
            if !archive || name.starts_with('.') || !metadata.is_file() {
                continue;
            }
            let changed = metadata
                .modified()
                .ok()
                .and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
            let stamp = (
                metadata.len(),
                changed.map_or(0, |since| since.as_nanos() as u64),
            );
            if self.done.get(&record_key(&name)) != Some(&stamp) {
                found.push((name, stamp));
            }
        }
        found.sort();
        found
    }

    /// One archive, docker's or OCI's form, plain or compressed with gzip.
    pub async fn import(&self, path: &Path) -> Result<(), ImageError> {
        let failed = |reason: String| ImageError::Import {
            path: path.to_owned(),
            reason,
        };
        if !self.is_containerd {
            let reason =
                "the runtime is not containerd; load the image with the runtime's own tools";
            return Err(failed(reason.to_owned()));
        }
        let archive = fs::File::open(path).map_err(|error| failed(error.to_string()))?;
        let (reader, writer) = io::pipe().map_err(|error| failed(error.to_string()))?;
        let feed = tokio::task::spawn_blocking(move || decompress(archive, writer));
        let import = Command::new(&self.ctr)
            .arg("--address")
            .arg(&self.socket)
            .args([
                "--namespace",
                "k8s.io",
                "images",
                "import",
                "--snapshotter",
                &self.snapshotter,
            ])
            .args(self.needs_local_flag.then_some("--local"))
            .arg("-")
            .stdin(reader)
            .kill_on_drop(true)
            .output();
        let output = timeout(IMPORT_TIMEOUT, import)
            .await
            .map_err(|_| failed(format!("timed out after {IMPORT_TIMEOUT:?}")))?
            .map_err(|error| failed(error.to_string()))?;
        if output.status.success() {
            if let Some(dir) = &self.unpacked {
                super::sync(dir).await.map_err(|error| {
                    failed(format!("failed to sync {}: {error}", dir.display()))
                })?;
            }
            return Ok(());
        }
        if let Ok(Err(error)) = feed.await
            && error.kind() != io::ErrorKind::BrokenPipe
        {
            return Err(failed(error.to_string()));
        }
        let text = String::from_utf8_lossy(&output.stderr);
        Err(failed(
            text.trim()
                .lines()
                .last()
                .unwrap_or("ctr failed")
                .to_owned(),
        ))
    }
}

/// Writes the plain tar: before containerd 2, `ctr` does not decompress.
fn decompress(archive: fs::File, mut output: io::PipeWriter) -> io::Result<u64> {
    let mut archive = BufReader::new(archive);
    if archive.fill_buf()?.starts_with(&GZIP_MAGIC) {
        io::copy(&mut MultiGzDecoder::new(archive), &mut output)
    } else {
        io::copy(&mut archive, &mut output)
    }
}

/// Compressed archives have their own keys, because earlier releases recorded them under their names without having imported them.
fn record_key(name: &str) -> String {
    if name.ends_with("gz") {
        format!("gzip/{name}")
    } else {
        name.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_archive_is_new_once() {
        let dir = tempfile::tempdir().unwrap();
        for name in [
            "b.tar",
            "a.tar.gz",
            ".hidden.tar",
            "notes.txt",
            "half.tar.unfinished",
        ] {
            fs::write(dir.path().join(name), "x").unwrap();
        }
        let mut importer = Importer::new(
            dir.path().to_owned(),
            "/nonexistent/ctr".into(),
            "/nonexistent/sock".into(),
            "native",
            dir.path().join("record.json"),
        );
        let names = |importer: &Importer| {
            importer
                .new_files()
                .into_iter()
                .map(|(name, _)| name)
                .collect::<Vec<_>>()
        };
        assert_eq!(names(&importer), ["a.tar.gz", "b.tar"]);
        importer.done = importer.new_files().into_iter().collect();
        assert_eq!(
            names(&importer),
            ["a.tar.gz"],
            "as an earlier release recorded it"
        );
        importer.scan().await;
        assert_eq!(names(&importer), Vec::<String>::new());
        fs::write(dir.path().join("b.tar"), "xy").unwrap();
        assert_eq!(names(&importer), ["b.tar"]);
    }
}
