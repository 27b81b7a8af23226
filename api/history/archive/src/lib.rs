//! Backups: a cluster's history as files under a URL, on a disk or in an object store. `eventstore_disk::backup` defines their contents.
//!
//! `<url>/<cluster id>/events/<first revision>` are segments of events. `<url>/<cluster id>/base/<revision>-<page>` are bases (snapshots),
//! written from time to time, and when the history that the archive needs next has been pruned.
//!
//! Files are immutable, so several writers can share an archive: the
//! first one wins, and the others would have written the same history.

mod ancestors;
mod archived_keys;
pub mod archiver;
pub mod authority;
pub mod branches;
mod bundles;
mod causes;
pub mod chain;
mod chains;
mod checked;
mod client_state;
mod cloud;
mod contents;
mod create;
mod defects;
pub mod descendant;
pub mod download;
mod error;
pub mod expire;
mod expired;
mod files;
pub mod holes;
mod identity;
mod inventory;
pub mod keyring;
pub mod later;
mod latest_base;
pub mod lineage;
mod load;
mod locate;
pub mod markers;
pub mod merge;
pub mod new_base;
pub mod opener;
mod profile;
mod progress;
pub mod read_back;
mod recompute;
mod recoverability;
pub mod recovery_key;
pub mod reports;
pub mod secret_keys;
mod select;
mod sources;
mod status;
mod store;
mod tail;
mod times;
mod transfer_timeout;
mod uncollected;
mod unlock;
mod verify;
pub mod write;

pub use ancestors::cluster_at;
pub use archive_planner::merges::SEGMENT_BYTES;
pub use archive_planner::{Policy, SegmentName};
pub use archived_keys::ArchivedKeys;
pub use bundles::has_bundles;
pub use chain::{BaseFiles, Chain};
pub use chains::Chains;
pub use defects::{Defect, Gap};
pub use descendant::Choice;
pub use error::ArchiveError;
pub use files::{Contents, StoredFile};
pub use latest_base::Until;
pub use load::{Loaded, load};
pub use locate::revision_at;
pub use merge::merge;
pub use progress::{Progress, Step};
pub use recoverability::Recoverability;
pub use select::{Moment, choose_cluster, select_cluster};
pub use sources::StoreSource;
pub use status::{
    ArchiveStatus, METHOD_ARCHIVED, SharedStatus, initial_status, reset_status, serve_status,
    status,
};
pub use store::Archive;
pub use unlock::{Opened, unlock};
pub use verify::{Report, Verified, verify};
pub use write::{End, Next, Source, Written, write};

use files::file_error;
use store::READS;
