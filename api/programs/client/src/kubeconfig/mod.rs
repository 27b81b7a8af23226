//! Kubeconfigs: where they are, how they are read, and those that Reckon writes. kube-rs has the format and the loader.
//! <https://kubernetes.io/docs/reference/config-api/kubeconfig.v1/>

mod context;
pub mod errors;
mod generate;
mod locate;
mod overrides;
mod read;

pub use context::{authority_pem, choose, resolve};
pub use generate::{ADMIN_FILE, NamedUser, certificate_user, for_user, renewed};
pub use kube::config::{AuthInfo as User, Kubeconfig};
pub use locate::{default_paths, own_paths};
pub use overrides::Overrides;
pub use read::read;

/// The context by which `reckon up` names its first server, beside the one of that server's own name.
pub const ALIAS: &str = "reckon";
