//! Rewrites a proxied backend's redirects, and the links in its HTML pages, so that they lead through the proxy.

use super::forward;
use crate::response::{self, Body};
use bytes::Bytes;
use flate2::read::GzDecoder;
use futures::{StreamExt, stream};
use html5gum::emitters::callback::{CallbackEmitter, CallbackEvent};
use html5gum::{Span, Tokenizer};
use http::{HeaderName, Response, StatusCode, Uri, header};
use http_body::Frame;
use http_body_util::{BodyExt, BodyStream, StreamBody};
use std::io::Read;
use types::error::StatusError;

/// A larger page, before or after decompression, is passed on unchanged.
const PAGE_BYTES_MAX: usize = 4 << 20;
/// The attributes whose value is one URL. `data` is one only in `<object>`.
const URL_ATTRIBUTES: [&str; 8] = [
    "action",
    "background",
    "cite",
    "formaction",
    "href",
    "longdesc",
    "poster",
    "src",
];

/// The host that the client addressed, and the path up to `proxy`.
#[derive(Clone, Copy)]
pub(super) struct Links<'a> {
    pub host: &'a str,
    pub prefix: &'a str,
}

impl Links<'_> {
    pub(super) async fn rewrite(
        self,
        mut response: Response<Body>,
    ) -> Result<Response<Body>, StatusError> {
        if let Some(location) =
            text(&response, header::LOCATION).and_then(|url| self.through_proxy(url))
        {
            forward::set(response.headers_mut(), header::LOCATION, location);
            return Ok(response);
        }
        let media_type =
            text(&response, header::CONTENT_TYPE).and_then(|value| value.split(';').next());
        let is_html = media_type.is_some_and(|name| name.trim().eq_ignore_ascii_case("text/html"));
        let is_gzip = match text(&response, header::CONTENT_ENCODING) {
            None => false,
            Some("gzip") => true,
            Some(_) => return Ok(response),
        };
        if !is_html || response.status() == StatusCode::PARTIAL_CONTENT {
            return Ok(response);
        }
        let (mut parts, mut body) = response.into_parts();
        let mut received = Vec::new();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| {
                StatusError::service_unavailable(format!("error reading the proxied page: {error}"))
            })?;
            received.extend_from_slice(frame.data_ref().map_or(&[], Bytes::as_ref));
            if received.len() > PAGE_BYTES_MAX {
                let first = stream::iter([Ok(Frame::data(Bytes::from(received)))]);
                let whole = StreamBody::new(first.chain(BodyStream::new(body)));
                return Ok(Response::from_parts(parts, whole.boxed_unsync()));
            }
        }
        let rewritten = if is_gzip {
            gunzip(&received).and_then(|page| self.in_page(&page))
        } else {
            self.in_page(&received)
        };
        if rewritten.is_some() {
            parts.headers.remove(header::CONTENT_LENGTH);
            parts.headers.remove(header::CONTENT_ENCODING);
        }
        Ok(Response::from_parts(
            parts,
            response::full(rewritten.unwrap_or(received)),
        ))
    }

    /// `None` if no link changes. All other bytes stay as they are.
    fn in_page(self, page: &[u8]) -> Option<Vec<u8>> {
        let (mut is_object, mut is_url) = (false, false);
        let mut emitter = CallbackEmitter::new(|event: CallbackEvent<'_>, span: Span<usize>| {
            match event {
                CallbackEvent::OpenStartTag { name } => is_object = name == b"object",
                CallbackEvent::AttributeName { name } => {
                    is_url = URL_ATTRIBUTES.iter().any(|known| known.as_bytes() == name)
                        || is_object && name == b"data";
                }
                CallbackEvent::AttributeValue { .. } if is_url => {
                    return Some(span.start..span.end);
                }
                _ => {}
            }
            None
        });
        // Otherwise the text of scripts would be read as tags.
        emitter.naively_switch_states(true);
        let (mut rewritten, mut copied) = (Vec::new(), 0);
        for value in Tokenizer::new_with_emitter(page, emitter).flatten() {
            let url = page
                .get(value.clone())
                .and_then(|url| str::from_utf8(url).ok());
            if let Some(url) = url.and_then(|url| self.through_proxy(url)) {
                rewritten.extend_from_slice(page.get(copied..value.start)?);
                rewritten.extend_from_slice(url.as_bytes());
                copied = value.end;
            }
        }
        (copied > 0).then(|| [&rewritten, &page[copied..]].concat())
    }

    /// A URL within the backend, as a path that leads there through the proxy. `None` for any other.
    fn through_proxy(self, url: &str) -> Option<String> {
        let path = if url.starts_with('/') && !url.starts_with("//") {
            url
        } else {
            let parsed: Uri = url.parse().ok()?;
            let origin = format!("{}://{}", parsed.scheme()?, self.host);
            url.strip_prefix(&origin)
                .filter(|path| path.is_empty() || path.starts_with('/'))?
        };
        Some(match path {
            "" => format!("{}/", self.prefix),
            _ if path.starts_with(self.prefix) => path.to_owned(),
            _ => format!("{}{path}", self.prefix),
        })
    }
}

fn text(response: &Response<Body>, name: HeaderName) -> Option<&str> {
    response.headers().get(name)?.to_str().ok()
}

fn gunzip(compressed: &[u8]) -> Option<Vec<u8>> {
    let mut page = Vec::new();
    let mut bounded = GzDecoder::new(compressed).take(PAGE_BYTES_MAX as u64 + 1);
    bounded.read_to_end(&mut page).ok()?;
    (page.len() <= PAGE_BYTES_MAX).then_some(page)
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::{Compression, read::GzEncoder};

    const LINKS: Links = Links {
        host: "api:6443",
        prefix: "/p/proxy",
    };

    #[test]
    fn urls_within_the_backend_stay_in_the_proxy() {
        for (url, expected) in [
            ("/login?next=a", Some("/p/proxy/login?next=a")),
            ("http://api:6443/login#top", Some("/p/proxy/login#top")),
            ("https://api:6443", Some("/p/proxy/")),
            ("/p/proxy/login", Some("/p/proxy/login")),
            ("login", None),
            ("//other.test/login", None),
            ("https://other.test/login", None),
            ("https://api:64430/login", None),
        ] {
            assert_eq!(LINKS.through_proxy(url).as_deref(), expected, "{url}");
        }
    }

    #[test]
    fn only_the_links_of_a_page_change() {
        let page = r#"<A title="/t" HREF="@/a?x=1&amp;y=2">/text</A><img src=@/i.png><form action='@/f'><a href="" id=/x>
            <a href="near"><object data="@/o"><p data="/d"><!-- <a href="/c"> --><script src="@/s">"<a href='/j'>"</script>"#;
        let rewritten = LINKS.in_page(page.replace('@', "").as_bytes()).unwrap();
        assert_eq!(
            String::from_utf8(rewritten).unwrap(),
            page.replace('@', "/p/proxy")
        );
    }

    #[tokio::test]
    async fn compressed_pages_are_rewritten_and_other_bodies_are_not() {
        let link = br#"<a href="/a">"#.to_vec();
        let rewritten = br#"<a href="/p/proxy/a">"#.to_vec();
        let mut compressed = Vec::new();
        GzEncoder::new(&link[..], Compression::fast())
            .read_to_end(&mut compressed)
            .unwrap();
        let large = [link.clone(), vec![b' '; PAGE_BYTES_MAX]].concat();
        for (content_type, encoding, body, expected) in [
            ("text/html; charset=utf-8", "", &link, &rewritten),
            ("text/html", "gzip", &compressed, &rewritten),
            ("text/html", "br", &link, &link),
            ("text/plain", "", &link, &link),
            ("text/html", "", &large, &large),
        ] {
            let mut response = Response::new(response::full(body.clone()));
            let headers = response.headers_mut();
            forward::set(headers, header::CONTENT_TYPE, content_type);
            forward::set(headers, header::CONTENT_ENCODING, encoding);
            forward::set(headers, header::CONTENT_LENGTH, body.len().to_string());
            let (parts, answer) = LINKS.rewrite(response).await.unwrap().into_parts();
            let answer = answer.collect().await.unwrap().to_bytes();
            assert!(answer == *expected, "{content_type} {encoding}");
            assert_eq!(
                parts.headers.contains_key(header::CONTENT_LENGTH),
                body == expected
            );
            assert_eq!(
                parts.headers.contains_key(header::CONTENT_ENCODING),
                encoding == "br"
            );
        }
    }
}
