//! A state machine that stores every payload under its index, on a real disk.

use std::sync::{Arc, Mutex, mpsc};

use bytes::Bytes;
use raft::{Applied, Committed, Flusher, Machine, MachineError, Position};
use seams::{Batch, Directory, Disk, DiskOptions, Order, Range, Synced};

pub const POINTER: &str = "machine";

/// A test's handle for inspecting the state machine and injecting faults.
#[derive(Clone, Default)]
pub struct Probe {
    pub disk: Arc<Mutex<Option<Arc<dyn Disk>>>>,
    /// Fails the next apply.
    pub fail: Arc<Mutex<bool>>,
    /// Fails at the end of the next installation of a snapshot.
    pub fail_installed: Arc<Mutex<bool>>,
    /// The next flush takes this receiver, and blocks until its sender is dropped.
    pub slow_flush: Arc<Mutex<Option<mpsc::Receiver<()>>>>,
}

impl Probe {
    fn flush(&self) -> Result<(), MachineError> {
        let slow = self.slow_flush.lock().unwrap().take();
        if let Some(slow) = slow {
            slow.recv().unwrap_err();
        }
        // Under the lock, so that no installation removes the database meanwhile.
        Ok(self.disk.lock().unwrap().as_ref().unwrap().flush()?)
    }

    /// All payloads applied, in the order of the log.
    pub fn payloads(&self) -> Vec<Bytes> {
        let disk = self.disk.lock().unwrap().clone().unwrap();
        let pairs = disk
            .scan(&Range::prefix("p/"), Order::Ascending, usize::MAX)
            .unwrap();
        pairs.into_iter().map(|(_, payload)| payload).collect()
    }
}

pub struct TestMachine {
    directory: Arc<dyn Directory>,
    name: String,
    disk: Arc<dyn Disk>,
    flushed: Option<u64>,
    probe: Probe,
}

impl TestMachine {
    pub fn open(directory: Arc<dyn Directory>, probe: Probe) -> Self {
        let name = directory
            .read_file(POINTER)
            .unwrap()
            .map_or("state".into(), |name| String::from_utf8(name).unwrap());
        let disk = directory.open(&name, &DiskOptions::without_wal()).unwrap();
        *probe.disk.lock().unwrap() = Some(disk.clone());
        Self {
            directory,
            name,
            disk,
            flushed: None,
            probe,
        }
    }

    fn position(&self) -> Option<Position> {
        position_of(&*self.disk)
    }
}

fn position_of(disk: &dyn Disk) -> Option<Position> {
    let bytes = disk.get(b"m/position").unwrap()?;
    let number = |at: usize| u64::from_be_bytes(bytes[at..at + 8].try_into().unwrap());
    Some(Position {
        term: number(0),
        index: number(8),
    })
}

impl Machine for TestMachine {
    fn applied(&self) -> Result<Applied, MachineError> {
        let membership = self.disk.get(b"m/membership")?.unwrap_or_default();
        Ok(Applied {
            position: self.position(),
            membership,
        })
    }

    fn apply(&mut self, group: Vec<Committed>) -> Result<(), MachineError> {
        if std::mem::take(&mut *self.probe.fail.lock().unwrap()) {
            return Err(MachineError("injected failure".to_owned()));
        }
        let mut batch = Batch::new();
        for committed in group {
            let Position { term, index } = committed.position;
            if let Some(before) = self.position() {
                assert!(before.index < index, "applied twice or out of order");
            }
            if let Some(payload) = committed.payload {
                batch.put([b"p/", &index.to_be_bytes()[..]].concat(), payload);
            }
            if let Some(membership) = committed.membership {
                batch.put(&b"m/membership"[..], membership);
            }
            batch.put(
                &b"m/position"[..],
                [term.to_be_bytes(), index.to_be_bytes()].concat(),
            );
        }
        Ok(self.disk.write(batch, Synced::No)?)
    }

    fn can_apply_without_blocking(&self) -> bool {
        self.disk.can_write_without_blocking()
    }

    fn database(&self) -> String {
        self.name.clone()
    }

    fn clock_ms(&self) -> u64 {
        0
    }

    fn flush(&mut self) -> Result<(), MachineError> {
        let at = self.position().map(|position| position.index);
        self.probe.flush()?;
        self.flushed = at;
        Ok(())
    }

    fn flusher(&self) -> Flusher {
        let probe = self.probe.clone();
        Box::new(move || probe.flush())
    }

    fn flushed(&self) -> Option<u64> {
        self.flushed
    }

    fn checkpoint(&mut self, into: &str) -> Result<(), MachineError> {
        Ok(self.disk.checkpoint(into)?)
    }

    fn install(&mut self, from: &str, expected: Option<Position>) -> Result<(), MachineError> {
        let disk = self.directory.open(from, &DiskOptions::without_wal())?;
        if position_of(&*disk) != expected {
            return Err(MachineError(format!("{from} is not at {expected:?}")));
        }

        self.directory.write_file(POINTER, from.as_bytes())?;
        let old = std::mem::replace(&mut self.name, from.to_owned());
        *self.probe.disk.lock().unwrap() = Some(disk.clone());
        self.disk = disk;
        if std::mem::take(&mut *self.probe.fail_installed.lock().unwrap()) {
            return Err(MachineError("injected failure".to_owned()));
        }
        self.directory.remove(&old)?;
        Ok(())
    }
}
