//! Lets other packages serve non-resource paths, behind the same authentication and authorization.

use crate::request::RequestContext;
use crate::response::Reply;
use futures::future::BoxFuture;
use types::error::StatusError;

pub trait Routes: Send + Sync {
    /// A path that ends in `/` matches everything below it; any other matches only itself. The longest match wins.
    fn paths(&self) -> &'static [&'static str];

    fn serve<'a>(&'a self, call: &'a RequestContext) -> BoxFuture<'a, Result<Reply, StatusError>>;

    /// A request for `path` was refused before it reached [`Self::serve`], as for its size or for the server's load.
    fn note_refusal(&self, _path: &str) {}
}

/// The routes that serve `path`.
pub(crate) fn find<'a>(all: &'a [Box<dyn Routes>], path: &str) -> Option<&'a dyn Routes> {
    let matches = |own: &str| own == path || (own.ends_with('/') && path.starts_with(own));
    all.iter()
        .flat_map(|routes| routes.paths().iter().map(move |own| (own, &**routes)))
        .filter(|(own, _)| matches(own))
        .max_by_key(|(own, _)| own.len())
        .map(|(_, routes)| routes)
}

#[cfg(test)]
mod tests {
    use super::*;

    struct At(&'static [&'static str]);

    impl Routes for At {
        fn paths(&self) -> &'static [&'static str] {
            self.0
        }

        fn serve<'a>(&'a self, _: &'a RequestContext) -> BoxFuture<'a, Result<Reply, StatusError>> {
            Box::pin(async { Err(StatusError::no_such_path()) })
        }
    }

    #[test]
    fn longest_matching_path_wins() {
        let (inner, outer): (&[&str], &[&str]) = (&["/v1/ca", "/v1/members/"], &["/v1/"]);
        let all: [Box<dyn Routes>; 2] = [Box::new(At(inner)), Box::new(At(outer))];
        for (path, expected) in [
            ("/v1/ca", Some(inner)),
            ("/v1/ca/x", Some(outer)),
            ("/v1/cats", Some(outer)),
            ("/v1/members/a/remove", Some(inner)),
            ("/v1/members", Some(outer)),
            ("/v1", None),
        ] {
            assert_eq!(find(&all, path).map(Routes::paths), expected, "{path}");
        }
    }
}
