//! Why a server did not start or cannot continue.

use recovery::new_cluster::FirstStartError;
use replica::StartError;
use replica::damage::recovery_advice;
use seams::DiskError;
use security::tls::TlsError;
use std::net::SocketAddr;

#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error("failed to listen on {listen}: {error}")]
    Listen {
        listen: SocketAddr,
        error: std::io::Error,
    },
    #[error("failed to open the data directory: {0}")]
    Directory(#[from] DiskError),
    #[error("failed to open the data directory: {0}")]
    Identity(#[from] std::io::Error),
    #[error("{0}")]
    Configuration(String),
    #[error(transparent)]
    Flag(#[from] settings::FlagError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(transparent)]
    Begin(#[from] FirstStartError),
    #[error("failed to start a thread: {0}")]
    Thread(#[from] seams::WorkerError),
    #[error("this server cannot continue: {0}")]
    Fault(String),
    #[error("this server cannot continue: {0}")]
    Removed(String),
    #[error("{error}. {}", recovery_advice(name))]
    Damaged { name: String, error: Box<RunError> },
}

impl RunError {
    /// Whether this server was removed from its cluster, so that a restart cannot help.
    pub fn is_removal(&self) -> bool {
        matches!(self, Self::Removed(_))
    }

    /// It came of a disk that has not kept what was written to it.
    pub(super) fn is_corrupt(&self) -> bool {
        match self {
            Self::Directory(error) => error.is_corrupt(),
            Self::Identity(error) => DiskError::wraps_corruption(error),
            Self::Start(StartError::Store(error)) => error.is_corrupt(),
            Self::Start(StartError::Raft(error)) => error.is_corrupt(),
            Self::Begin(error) => error.is_corrupt(),
            Self::Start(StartError::Damaged { .. }) | Self::Damaged { .. } => true,
            Self::Listen { .. }
            | Self::Configuration(_)
            | Self::Flag(_)
            | Self::Tls(_)
            | Self::Thread(_)
            | Self::Removed(_)
            | Self::Fault(_) => false,
        }
    }

    /// With what to do, where it is known.
    pub(super) fn with_advice(self, name: &str, damaged: bool) -> Self {
        if damaged {
            Self::Damaged {
                name: name.to_owned(),
                error: Box::new(self),
            }
        } else {
            self
        }
    }
}
