//! The typed forms of a server's settings for audit, the console's sign-in and the keys of Secrets.

pub mod audit;
mod encryption;
mod sign_in;

pub use encryption::EncryptionConfig;
pub use sign_in::{Console, SignInConfig};
