//! Which form an answer takes (`Accept`) and a body has (`Content-Type`).
//!
//! Built-in kinds have JSON, YAML and protobuf. Custom resources have protobuf only as partial metadata; tables have no protobuf, and
//! watches no YAML. The error texts are kube-apiserver's, which name all three encodings in any case.

use kinds::discovery::Aggregated;
use kinds::patch::PatchType;
use types::error::StatusError;

const JSON: &str = "application/json";
const YAML: &str = "application/yaml";
const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
pub(crate) const PROTOBUF_WATCH: &str = "application/vnd.kubernetes.protobuf;stream=watch";
const TYPES: &[&str] = &[JSON, YAML, PROTOBUF];
const WATCH_TYPES: &[&str] = &["application/json;stream=watch", PROTOBUF_WATCH];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Json,
    Yaml,
    Protobuf,
}

/// What decides the encodings of an endpoint.
#[derive(Clone, Copy, Debug, Default)]
pub struct Endpoint<'a> {
    pub verb: &'a str,
    pub is_custom: bool,
    /// A kind that is never stored, such as a review, has no table.
    pub is_virtual: bool,
}

/// What an object becomes on its way out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Whole,
    Table,
    /// PartialObjectMetadata, or a list of these.
    Partial,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accept {
    pub encoding: Encoding,
    pub form: Form,
}

impl Encoding {
    pub const fn content_type(self) -> &'static str {
        match self {
            Self::Json => JSON,
            Self::Yaml => YAML,
            Self::Protobuf => PROTOBUF,
        }
    }

    /// The encoding of an error: the first choice that asks for no other form, or JSON.
    pub fn of_status(accept: &str) -> Self {
        let mut whole = clauses(accept).filter(|clause| clause.form() == Some(Form::Whole));
        whole
            .find_map(|clause| clause.encoding())
            .unwrap_or(Self::Json)
    }
}

impl Accept {
    pub const JSON: Self = Self {
        encoding: Encoding::Json,
        form: Form::Whole,
    };

    /// The first of the client's choices that is served.
    pub fn read(header: &str, endpoint: Endpoint<'_>) -> Result<Self, StatusError> {
        if header.trim().is_empty() {
            return Ok(Self::JSON);
        }
        let mut names_a_type = false;
        for clause in clauses(header) {
            let Some(encoding) = clause.encoding() else {
                continue;
            };
            names_a_type = true;
            match (encoding, clause.form()) {
                (_, None) | (Encoding::Protobuf, Some(Form::Table)) => {}
                (_, Some(Form::Table)) if endpoint.is_virtual => {}
                (Encoding::Protobuf, Some(Form::Whole)) if endpoint.is_custom => {}
                (Encoding::Yaml, _) if endpoint.verb == "watch" => {
                    return Err(StatusError::not_acceptable_transformation(WATCH_TYPES));
                }
                (encoding, Some(form)) => return Ok(Self { encoding, form }),
            }
        }
        Err(match endpoint.verb {
            _ if names_a_type || endpoint.is_custom => {
                StatusError::not_acceptable_transformation(TYPES)
            }
            "list" | "watch" => StatusError::not_acceptable(&[TYPES, WATCH_TYPES].concat()),
            _ => StatusError::not_acceptable(TYPES),
        })
    }

    /// The aggregated discovery document asked for, if one is and before any other form.
    pub fn aggregated(header: &str) -> Option<(Encoding, Aggregated)> {
        for clause in clauses(header) {
            let Some(encoding) = clause.encoding() else {
                continue;
            };
            let form = match ["as", "g", "v"].map(|name| clause.parameter(name)) {
                [
                    Some("APIGroupDiscoveryList"),
                    Some("apidiscovery.k8s.io"),
                    Some("v2"),
                ] => Aggregated::V2,
                [
                    Some("APIGroupDiscoveryList"),
                    Some("apidiscovery.k8s.io"),
                    Some("v2beta1"),
                ] => Aggregated::V2Beta1,
                [None, ..] => return None,
                _ => continue,
            };
            return Some((encoding, form));
        }
        None
    }
}

/// How a body is encoded, for what is no patch. An absent header means JSON.
pub(crate) fn body_encoding(content_type: &str) -> Result<Encoding, StatusError> {
    match media_type(content_type).as_str() {
        "" | JSON => Ok(Encoding::Json),
        YAML => Ok(Encoding::Yaml),
        PROTOBUF => Ok(Encoding::Protobuf),
        _ => Err(StatusError::unsupported_media_type(TYPES)),
    }
}

/// How a PATCH's body is meant.
pub(crate) fn patch_type(content_type: &str) -> Result<PatchType, StatusError> {
    PatchType::of(content_type).ok_or_else(|| {
        StatusError::new(
            415,
            "UnsupportedMediaType",
            "415: Unsupported Media Type",
            serde_json::json!({}),
        )
    })
}

fn media_type(header: &str) -> String {
    header
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase()
}

struct Clause<'a> {
    media_type: String,
    parameters: Vec<(&'a str, &'a str)>,
}

/// By falling quality, then with named types before wildcards, then as written.
fn clauses(header: &str) -> impl Iterator<Item = Clause<'_>> {
    let clauses = header
        .split(',')
        .filter(|clause| !clause.trim().is_empty())
        .map(|clause| {
            let parameters = clause
                .split(';')
                .skip(1)
                .filter_map(|parameter| parameter.trim().split_once('='));
            Clause {
                media_type: media_type(clause),
                parameters: parameters
                    .map(|(name, value)| (name.trim(), value.trim()))
                    .collect(),
            }
        });
    let mut clauses = Vec::from_iter(clauses);
    clauses.sort_by_cached_key(Clause::rank);
    clauses.into_iter()
}

impl Clause<'_> {
    fn rank(&self) -> (i32, usize) {
        let quality: f32 = self
            .parameter("q")
            .and_then(|text| text.parse().ok())
            .unwrap_or(1.0);
        (
            (quality * -1000.0) as i32,
            self.media_type.matches('*').count(),
        )
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters
            .iter()
            .find(|(key, _)| *key == name)
            .map(|(_, value)| *value)
    }

    fn encoding(&self) -> Option<Encoding> {
        match self.media_type.as_str() {
            JSON | "application/*" | "*/*" => Some(Encoding::Json),
            YAML => Some(Encoding::Yaml),
            PROTOBUF => Some(Encoding::Protobuf),
            _ => None,
        }
    }

    fn form(&self) -> Option<Form> {
        let meta = self.parameter("g") == Some("meta.k8s.io")
            && matches!(self.parameter("v"), Some("v1" | "v1beta1"));
        match self.parameter("as") {
            None => Some(Form::Whole),
            Some("Table") if meta => Some(Form::Table),
            Some("PartialObjectMetadata" | "PartialObjectMetadataList") if meta => {
                Some(Form::Partial)
            }
            Some(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_choice_that_is_served_wins() {
        use Encoding::{Json, Protobuf, Yaml};
        use Form::{Partial, Table, Whole};
        let only = "only the following media types are accepted: JSON, YAML, PROTO";
        let none = "406: Not Acceptable\n\nAvailable representations: JSON, YAML, PROTO";
        let none_for_list = format!("{none}, JSON;stream=watch, PROTO;stream=watch");
        let only_streams =
            "only the following media types are accepted: JSON;stream=watch, PROTO;stream=watch";
        // Accept, verb, is custom
        #[rustfmt::skip]
        let rows = [
            ("", "get", false, Ok((Json, Whole))),
            ("*/*", "get", false, Ok((Json, Whole))),
            ("YAML", "get", false, Ok((Yaml, Whole))),
            ("PROTO", "list", false, Ok((Protobuf, Whole))),
            ("PROTO,JSON", "watch", false, Ok((Protobuf, Whole))),
            ("PROTO,JSON", "get", true, Ok((Json, Whole))),
            ("*/*, PROTO", "get", false, Ok((Protobuf, Whole))),
            ("PROTO;q=0.5, JSON", "get", false, Ok((Json, Whole))),
            ("text/html, */*;q=0.8", "get", false, Ok((Json, Whole))),
            ("JSON;stream=watch", "watch", false, Ok((Json, Whole))),
            ("PROTO;as=Table;v=v1;g=meta.k8s.io,JSON;as=Table;v=v1;g=meta.k8s.io", "get", false, Ok((Json, Table))),
            ("JSON;as=Table;v=v1;g=example.com,JSON", "get", false, Ok((Json, Whole))),
            ("JSON;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1", "list", false, Ok((Json, Partial))),
            ("PROTO;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1", "list", true, Ok((Protobuf, Partial))),
            ("text/csv", "create", false, Err(none)),
            ("text/csv", "list", false, Err(none_for_list.as_str())),
            ("text/csv", "list", true, Err(only)),
            ("PROTO", "list", true, Err(only)),
            ("JSON;as=Chart;g=meta.k8s.io;v=v1", "get", false, Err(only)),
            ("YAML", "watch", false, Err(only_streams)),
        ];
        let expand = |text: &str| {
            text.replace("JSON", JSON)
                .replace("YAML", YAML)
                .replace("PROTO", PROTOBUF)
        };
        for (header, verb, is_custom, expected) in rows {
            let read = Accept::read(
                &expand(header),
                Endpoint {
                    verb,
                    is_custom,
                    is_virtual: false,
                },
            );
            let read = read.map(|accept| (accept.encoding, accept.form));
            let expected = expected.map_err(|text| (406, expand(text)));
            assert_eq!(
                read.map_err(|error| (error.code, error.message)),
                expected,
                "{header}"
            );
        }
    }

    #[test]
    fn a_review_has_no_table() {
        let review = Endpoint {
            is_virtual: true,
            ..Endpoint::default()
        };
        let table = "application/json;as=Table;v=v1;g=meta.k8s.io";
        assert_eq!(
            Accept::read(table, review).map_err(|error| error.code),
            Err(406)
        );
        assert_eq!(
            Accept::read(&format!("{table},{JSON}"), review),
            Ok(Accept::JSON)
        );
    }

    #[test]
    fn discovery_is_aggregated_for_those_who_ask_first() {
        let rows = [
            ("application/json", None),
            (
                "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json",
                Some(Aggregated::V2),
            ),
            (
                "application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList",
                Some(Aggregated::V2Beta1),
            ),
            (
                "application/json,application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList",
                None,
            ),
            (
                "application/json;g=apidiscovery.k8s.io;v=v9;as=APIGroupDiscoveryList,application/json",
                None,
            ),
        ];
        for (header, expected) in rows {
            let expected = expected.map(|form| (Encoding::Json, form));
            assert_eq!(Accept::aggregated(header), expected, "{header}");
        }
    }

    #[test]
    fn bodies_and_patches_name_their_type() {
        let rows = [
            ("", Ok(Encoding::Json)),
            ("application/json; charset=utf-8", Ok(Encoding::Json)),
            ("application/yaml", Ok(Encoding::Yaml)),
            ("text/plain", Err(415)),
        ];
        for (header, expected) in rows {
            assert_eq!(
                body_encoding(header).map_err(|error| error.code),
                expected,
                "{header}"
            );
        }
        let rows = [
            ("application/json-patch+json", Ok(PatchType::Json)),
            (
                "application/merge-patch+json; charset=utf-8",
                Ok(PatchType::Merge),
            ),
            (
                "application/strategic-merge-patch+json",
                Ok(PatchType::Strategic),
            ),
            ("application/apply-patch+yaml", Ok(PatchType::Apply)),
            ("application/json", Err(415)),
        ];
        for (header, expected) in rows {
            assert_eq!(
                patch_type(header).map_err(|error| error.code),
                expected,
                "{header}"
            );
        }
    }
}
