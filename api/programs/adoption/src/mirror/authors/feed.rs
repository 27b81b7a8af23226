//! Reads audit records from files and from standard input, no faster than they are matched.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;

use super::forms::{self, Documents};
use super::tail::Tail;
use super::{Authors, Cursors};
use crate::mirror::message::now;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Authors {
    /// Fails if a file cannot be read now. Each has a thread, because a read of standard input cannot be cancelled.
    pub(in crate::mirror) fn follow(
        &self,
        paths: &[PathBuf],
        cursors: &Cursors,
    ) -> Result<(), String> {
        for path in paths {
            let (name, authors) = (path.display().to_string(), self.clone());
            if name == "-" {
                std::thread::spawn(move || authors.read_input());
                continue;
            }
            let failed = |error| format!("failed to read the audit log {name}: {error}");
            let mut tail = Tail::open(path, cursors.get(&name).cloned()).map_err(failed)?;
            let (caught_up, wait) = std::sync::mpsc::sync_channel(1);
            std::thread::spawn(move || {
                let mut has_failed = false;
                loop {
                    let error = authors.poll(&mut tail).err();
                    if error.is_some() {
                        tail.cursor.complete_since = now();
                    }
                    authors
                        .lock()
                        .audit
                        .files
                        .insert(name.clone(), tail.cursor.clone());
                    let _ = caught_up.try_send(());
                    if !std::mem::replace(&mut has_failed, error.is_some())
                        && let Some(error) = error
                    {
                        tracing::warn!(%error, path = name, "failed to read the source's audit log; retrying");
                    }
                    std::thread::sleep(POLL_INTERVAL);
                }
            });
            // A backlog of changes needs its records.
            while wait.recv_timeout(POLL_INTERVAL)
                == Err(std::sync::mpsc::RecvTimeoutError::Timeout)
                && !self.lock().audit.is_full()
            {}
        }
        Ok(())
    }

    fn poll(&self, tail: &mut Tail) -> io::Result<()> {
        tail.check()?;
        while let Some(document) = tail.next()? {
            // A cloud's export is not known to have every record.
            if !self.read(&document) {
                tail.cursor.complete_since = now();
            }
        }
        Ok(())
    }

    fn read_input(&self) {
        let mut documents = Documents::default();
        while let Ok(Some(document)) = documents.next(&mut io::stdin().lock()) {
            self.read(&document);
        }
        if documents.is_unfinished() {
            self.add(None);
        }
        tracing::warn!("standard input has ended, and gives no further audit records");
    }

    fn read(&self, document: &[u8]) -> bool {
        forms::read(document, &mut |event| {
            while self.lock().audit.is_full() {
                std::thread::sleep(POLL_INTERVAL);
            }
            self.add(event);
        })
    }

    /// False unless it is a successful write.
    pub(super) fn add(&self, event: Option<&Value>) -> bool {
        let audit = &mut self.lock().audit;
        if event.is_none() {
            if audit.counts.unreadable == 0 {
                tracing::warn!(
                    "failed to read an audit record; 'reckon status' counts further ones"
                );
            }
            audit.counts.unreadable += 1;
        }
        event.is_some_and(|it| audit.add(it))
    }
}
