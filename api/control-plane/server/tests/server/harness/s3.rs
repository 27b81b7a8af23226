//! The answers of a stand-in for the S3 bucket `backups`, without a socket. It has Object Lock, and so refuses an upload without a checksum.
//!
//! The end-to-end tests use this file too.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use http_body_util::Full;
use hyper::Response;
use hyper::http::request::Parts;

#[derive(Default)]
pub struct State {
    pub files: BTreeMap<String, Bytes>,
    pub refuses_deletion: bool,
}

impl State {
    pub fn answer(&mut self, head: &Parts, body: Bytes) -> Response<Full<Bytes>> {
        let key = head.uri.path().trim_start_matches("/backups/");
        let query = BTreeMap::from_iter(
            url::form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes())
                .into_owned(),
        );
        let header = |name: &str| head.headers.get(name).map(|it| it.to_str().unwrap());
        let mut response = Response::builder()
            .header("etag", "\"1\"")
            .header("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT");
        let (code, content): (u16, Bytes) =
            match (head.method.as_str(), self.files.get(key).cloned()) {
                _ if !header("authorization").is_some_and(|it| it.contains("=tester/")) => {
                    (403, "InvalidAccessKeyId".into())
                }
                _ if query.contains_key("list-type") => (200, self.list(&query).into()),
                ("POST", _) if self.refuses_deletion => (403, "AccessDenied".into()),
                ("POST", _) => (200, self.delete(&String::from_utf8_lossy(&body)).into()),
                ("PUT", _) if header("x-amz-checksum-sha256").is_none() => {
                    (400, "Object Lock needs a checksum".into())
                }
                ("PUT", Some(_)) => (412, Bytes::new()),
                ("PUT", None) => (
                    200,
                    self.files.insert(key.to_owned(), body).unwrap_or_default(),
                ),
                (_, None) => (404, Bytes::new()),
                (_, Some(file)) => match header("range")
                    .and_then(|it| it.strip_prefix("bytes=0-")?.parse::<usize>().ok())
                {
                    Some(last) => {
                        response = response
                            .header("content-range", format!("bytes 0-{last}/{}", file.len()));
                        (206, file.slice(..=last))
                    }
                    None => (200, file),
                },
            };
        response
            .status(code)
            .header("content-length", content.len())
            .body(content.into())
            .unwrap()
    }

    fn list(&self, query: &BTreeMap<String, String>) -> String {
        let [prefix, after] =
            ["prefix", "start-after"].map(|name| query.get(name).cloned().unwrap_or_default());
        let found = self
            .files
            .iter()
            .filter(|(key, _)| key.starts_with(&prefix) && **key > after);
        let items = BTreeSet::from_iter(found.map(|(key, file)| match key[prefix.len()..].split_once('/').filter(|_| query.contains_key("delimiter")) {
            Some((folder, _)) => format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>"),
            None => format!("<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>", file.len()),
        }));
        format!(
            "<ListBucketResult>{}</ListBucketResult>",
            String::from_iter(items)
        )
    }

    fn delete(&mut self, request: &str) -> String {
        let mut deleted = String::new();
        for (key, _) in request
            .split("<Key>")
            .filter_map(|it| it.split_once("</Key>"))
        {
            self.files.remove(key);
            deleted += &format!("<Deleted><Key>{key}</Key></Deleted>");
        }
        format!("<DeleteResult>{deleted}</DeleteResult>")
    }
}
