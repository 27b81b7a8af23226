//! Keeps one server's keyring: loads it, fetches generations that it lacks, erases what the log records as shredded, and stores it.

use super::peers;
use crate::config::EncryptionConfig;
use apiserver::registry::Registry;
use apiserver::secrets::records::{self, State};
use apiserver::secrets::{Keyring, Secrets, Wrappers};
use replica::Replica;
use seams::blocking;
use std::sync::PoisonError;
use tokio::sync::Mutex;

pub(super) struct Keeper {
    pub replica: Replica,
    pub secrets: Secrets,
    pub config: EncryptionConfig,
    pub wrappers: Wrappers,
    /// Held from reading the keyring until its successor is stored.
    changing: Mutex<()>,
    /// The last failure that was logged.
    reported: std::sync::Mutex<Option<String>>,
}

impl Keeper {
    pub fn new(registry: &Registry, config: EncryptionConfig, wrappers: Wrappers) -> Self {
        Self {
            replica: registry.replica().clone(),
            secrets: registry.secrets().clone(),
            config,
            wrappers,
            changing: Mutex::default(),
            reported: std::sync::Mutex::default(),
        }
    }

    /// At the start, when the state may still lag behind the file.
    pub async fn load(&self) {
        self.report(self.own().await.map(drop));
    }

    /// Makes a failure known to `/readyz`, and logs it once.
    pub fn report(&self, result: Result<(), String>) {
        let fault = result.err();
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        if *reported != fault {
            if let Some(error) = &fault {
                tracing::error!(error, "failed to get the keys of the Secrets; retrying");
            }
            reported.clone_from(&fault);
            self.secrets.set_fault(fault);
        }
    }

    pub fn file(&self) -> Result<Option<Vec<u8>>, String> {
        let directory = &self.replica.seams().directory;
        let read = directory.read_file(Keyring::FILE);
        read.map_err(|error| format!("failed to read the keyring: {error}"))
    }

    /// The keyring in memory, or else that of the file.
    async fn own(&self) -> Result<Option<Keyring>, String> {
        if let Some(keyring) = self.secrets.keyring() {
            return Ok(Some(Keyring::clone(&keyring)));
        }
        let Some(file) = self.file()? else {
            return Ok(None);
        };
        let keyring = Keyring::read(&file, &self.wrappers).await?;
        self.secrets.set_keyring(keyring.clone());
        Ok(Some(keyring))
    }

    fn store(&self, keyring: Keyring) -> Result<(), String> {
        let seams = self.replica.seams();
        let file = keyring.to_file(&*seams.entropy);
        blocking(|| seams.directory.write_file(Keyring::FILE, &file))
            .map_err(|error| format!("failed to write the keyring: {error}"))?;
        self.secrets.set_keyring(keyring);
        Ok(())
    }

    /// Writes the keyring again if its file is lost or damaged, because the next start and every backup need it.
    pub async fn repair_file(&self) -> Result<(), String> {
        let _changing = self.changing.lock().await;
        match self.secrets.keyring() {
            Some(keyring) if !matches!(self.file(), Ok(Some(_))) => {
                tracing::warn!("the keyring's file is lost or damaged; writing it again");
                self.store(Keyring::clone(&keyring))
            }
            _ => Ok(()),
        }
    }

    /// Stores the generations of another server's keyring, so that the log may name them.
    pub async fn accept(&self, file: &[u8]) -> Result<(), String> {
        let offered = Keyring::read(file, &self.wrappers).await?;
        let _changing = self.changing.lock().await;
        // An offer has every generation, and so can replace a file that this server cannot read.
        let mut keyring = (self.own().await.ok().flatten()).unwrap_or_else(|| offered.clone());
        keyring.merge(&offered);
        self.store(keyring)
    }

    /// Brings the keyring up to this server's state.
    pub async fn follow(&self) -> Result<(), String> {
        let _changing = self.changing.lock().await;
        let view = self.replica.view();
        let State::On(active) = State::of(&view) else {
            return Ok(());
        };
        let revision = records::last_change(&view);
        // Another server's keyring may be ahead of this server's state.
        let is_current = |keyring: &Keyring| {
            let header = keyring.header();
            header.revision > revision || (header.revision == revision && header.active == active)
        };
        let held = self.secrets.keyring();
        if held.is_some_and(|keyring| keyring.has(active.generation) && is_current(&keyring)) {
            return Ok(());
        }
        let (mut keyring, mut is_changed) = match self.own().await {
            Ok(Some(own)) if own.has(active.generation) => (own, false),
            Ok(Some(mut own)) => {
                own.merge(&peers::fetch(self, active.generation).await?);
                (own, true)
            }
            Ok(None) => (peers::fetch(self, active.generation).await?, true),
            Err(own) => {
                let fetched = peers::fetch(self, active.generation).await;
                (fetched.map_err(|_| own)?, true)
            }
        };
        let mut activated = Ok(());
        if !is_current(&keyring) {
            let before = keyring.header().clone();
            // After a crash, the state must not return to a version whose key is gone.
            blocking(|| self.replica.store().flush()).map_err(|error| error.to_string())?;
            blocking(|| keyring.erase_shredded(&view));
            // A KMS that is down does not hold up an erasure.
            activated = keyring.activate(&active, &self.wrappers).await;
            is_changed |= *keyring.header() != before;
        }
        if is_changed {
            self.store(keyring)?;
        }
        activated
    }
}
