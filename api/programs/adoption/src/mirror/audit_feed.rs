//! The two ways in which the source's audit log arrives: a file that is followed across rotations, and `POST /reckon/v1/source-audit`.

use super::audit::AuditLog;
use apiserver::Routes;
use apiserver::request::RequestContext;
use apiserver::request::limits::SOURCE_AUDIT_PATH;
use apiserver::response::Reply;
use futures::future::BoxFuture;
use protocol::{AuditBatch, AuditReceipt};
use serde_json::value::RawValue;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use types::error::StatusError;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How much of an existing file is read, for the changes that a restarted mirror catches up on.
const BACKLOG_BYTES: u64 = 8 << 20;
const MAX_LINE_BYTES: usize = 8 << 20;
const MAX_LINES_PER_POLL: usize = 10_000;

pub struct AuditRoute(pub AuditLog);

impl Routes for AuditRoute {
    fn paths(&self) -> &'static [&'static str] {
        &[SOURCE_AUDIT_PATH]
    }

    fn serve<'a>(&'a self, call: &'a RequestContext) -> BoxFuture<'a, Result<Reply, StatusError>> {
        Box::pin(async {
            seams::blocking(|| {
                let batch: AuditBatch<&RawValue> =
                    serde_json::from_slice(&call.body).map_err(|error| {
                        StatusError::bad_request(format!(
                            "expected an audit.k8s.io/v1 EventList: {error}"
                        ))
                    })?;
                let writes = batch
                    .items
                    .iter()
                    .filter(|event| add(&self.0, event.get().as_bytes()))
                    .count();
                Ok(Reply::json(200, &AuditReceipt { writes }))
            })
        })
    }
}

fn add(log: &AuditLog, event: &[u8]) -> bool {
    serde_json::from_slice(event).is_ok_and(|event| log.add(&event))
}

/// Fails if the file cannot be read now.
pub fn follow_audit_file(path: &Path, log: AuditLog) -> io::Result<()> {
    let mut tail = Tail::open(path)?;
    tail.poll(&mut |line| _ = add(&log, line))?;
    tasks::spawn("source-audit", async move {
        let mut has_failed = false;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let error = seams::blocking(|| tail.poll(&mut |line| _ = add(&log, line))).err();
            if !std::mem::replace(&mut has_failed, error.is_some())
                && let Some(error) = error
            {
                tracing::warn!(%error, path = %tail.path.display(), "failed to read the source's audit log; retrying");
            }
        }
    });
    Ok(())
}

struct Tail {
    path: PathBuf,
    file: BufReader<File>,
    line: Vec<u8>,
}

impl Tail {
    fn open(path: &Path) -> io::Result<Self> {
        let mut file = File::open(path)?;
        file.seek(SeekFrom::Start(
            file.metadata()?.len().saturating_sub(BACKLOG_BYTES),
        ))?;
        Ok(Self {
            path: path.to_owned(),
            file: BufReader::new(file),
            line: Vec::new(),
        })
    }

    fn poll(&mut self, visit: &mut dyn FnMut(&[u8])) -> io::Result<()> {
        // Before the read, so that a rotated file is read to its end.
        let (named, position) = (self.path.metadata(), self.file.stream_position()?);
        for _ in 0..MAX_LINES_PER_POLL {
            if self
                .file
                .by_ref()
                .take(MAX_LINE_BYTES as u64)
                .read_until(b'\n', &mut self.line)?
                == 0
            {
                let named = named?;
                if named.ino() != self.file.get_ref().metadata()?.ino() || named.len() < position {
                    *self = Self::open(&self.path)?;
                }
                break;
            }
            if self.line.ends_with(b"\n") || self.line.len() >= MAX_LINE_BYTES {
                visit(&std::mem::take(&mut self.line));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn no_line_is_lost_to_a_partial_write_a_rotation_or_a_truncation() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("audit.log");
        let mut file = File::create(&path).unwrap();
        let (mut tail, mut lines) = (Tail::open(&path).unwrap(), Vec::new());
        let mut poll = || {
            (0..2).for_each(|_| {
                tail.poll(&mut |line| lines.push(String::from_utf8_lossy(line).trim().to_owned()))
                    .unwrap()
            })
        };
        file.write_all(b"one\ntw").unwrap();
        poll();
        file.write_all(b"o\n").unwrap();
        std::fs::rename(&path, folder.path().join("old")).unwrap();
        for text in ["three\n", "four\n"] {
            std::fs::write(&path, text).unwrap();
            poll();
        }
        assert_eq!(lines, ["one", "two", "three", "four"]);
    }
}
