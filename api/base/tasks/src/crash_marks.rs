//! A file that names the work in progress, so that the next start can tell in which work the process died.
//!
//! It is never synced: the page cache outlives a process, and a power failure is not the work's fault. It has lines of a fixed length.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const LINE_BYTES: usize = 512;

/// Cheap to clone. The default marks nothing.
#[derive(Clone, Debug, Default)]
pub struct CrashMarks(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    file: Option<File>,
    /// For each line.
    in_use: Vec<bool>,
}

/// Marks its work until it is dropped.
pub struct Mark<'a> {
    marks: &'a CrashMarks,
    line: usize,
}

impl CrashMarks {
    /// Also returns what the previous process left marked. A file that cannot be used does not keep the process from starting.
    pub fn open(path: &Path) -> (Self, Vec<String>) {
        let mut left = Vec::new();
        let opened = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .and_then(|mut file| {
                file.read_to_end(&mut left)?;
                file.set_len(0)?;
                Ok(file)
            });
        let file = opened.inspect_err(|error| tracing::warn!(file = %path.display(), %error, "failed to open the crash marks")).ok();
        let left = left
            .chunks(LINE_BYTES)
            .map(|line| String::from_utf8_lossy(line).trim().to_owned());
        let state = State {
            file,
            in_use: Vec::new(),
        };
        (
            Self(Arc::new(Mutex::new(state))),
            left.filter(|work| !work.is_empty()).collect(),
        )
    }

    pub fn mark(&self, work: &str) -> Mark<'_> {
        let mut state = self.lock();
        let line = state
            .in_use
            .iter()
            .position(|in_use| !in_use)
            .unwrap_or_else(|| {
                state.in_use.push(false);
                state.in_use.len() - 1
            });
        state.in_use[line] = true;
        state.write(line, work);
        crate::inject::abort_in(work);
        Mark { marks: self, line }
    }

    /// Marks a future while it runs, and not while it waits.
    pub async fn mark_polls<T>(&self, work: &str, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        std::future::poll_fn(|context| {
            let _mark = self.mark(work);
            future.as_mut().poll(context)
        })
        .await
    }

    /// For an orderly stop, which may cut work short.
    pub fn close(&self) {
        if let Some(file) = self.lock().file.take() {
            // At worst one death is counted.
            let _ = file.set_len(0);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn write(&self, line: usize, work: &str) {
        if let Some(file) = &self.file {
            let (mut text, length) = ([b' '; LINE_BYTES], work.len().min(LINE_BYTES - 1));
            text[..length].copy_from_slice(&work.as_bytes()[..length]);
            text[LINE_BYTES - 1] = b'\n';
            // The work must go on, also on a full disk.
            let _ = file.write_all_at(&text, (line * LINE_BYTES) as u64);
        }
    }
}

impl Drop for Mark<'_> {
    fn drop(&mut self) {
        let mut state = self.marks.lock();
        state.write(self.line, "");
        state.in_use[self.line] = false;
    }
}
