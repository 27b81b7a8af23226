//! Claims, volumes and storage classes as the storage controllers and the scheduler read them, and the rules that both apply:
//! which volume fits a claim, and which writes bind the two.

mod access_modes;
pub mod annotation;
mod bind;
mod claim;
mod class;
mod edit;
mod indexes;
mod matching;
mod unused;
mod volume;

pub use access_modes::AccessModes;
pub use bind::bind;
pub use claim::Claim;
pub use class::Class;
pub use edit::Edit;
pub use indexes::{CLAIMS_BY_VOLUME, VOLUMES_BY_CLAIM, claims_naming, volumes_reserved_for};
pub use matching::{FREE_VOLUMES, FreeVolumes, WAITING_CLAIMS, WaitingClaims};
pub use unused::{UNUSED, is_use_recorded, record_use};
pub use volume::{ClaimRef, Volume};
