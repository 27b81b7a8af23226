//! Hidden resources that more than one package names. Their objects are in the log and in history, but the API does not serve them.

/// One record for each server that was ever a member or invited.
pub const MEMBERS: &str = eventstore::Hidden::Members.name();
/// The values of the key-value service.
pub const KEY_VALUES: &str = eventstore::Hidden::Log.name();
/// Revoked certificates. A restore keeps all of them, whatever moment it goes back to.
pub const REVOCATIONS: &str = eventstore::Hidden::Revocations.name();
