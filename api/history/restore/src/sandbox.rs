//! The sandbox in which a restore's result is tried. It belongs to `why`, which is above this package.

use apiserver::request::RequestContext;
use audit::viewer::Viewer;
use futures::future::BoxFuture;
pub use past::trial::{Findings, Trial, Untried};

pub trait Sandbox: Send + Sync {
    fn find_harm<'a>(
        &'a self,
        call: &'a RequestContext,
        viewer: &'a Viewer,
        trial: &'a Trial,
    ) -> BoxFuture<'a, Result<Findings, Untried>>;
}
