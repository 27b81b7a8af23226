//! Fuzz targets: each takes any bytes, and panics if a parser breaks a property. See docs/internals/development.md.
//!
//! Private parsers are included by their source files, which also keeps RocksDB and the servers out of the instrumented build.

#![cfg(not(test))]

mod backup;
#[path = "../../../api/kubernetes/kinds/tests/properties/checks.rs"]
mod decoders;
mod expression;
mod jsonpath;
mod spdy;
mod wal;

pub type Target = fn(&[u8]);

/// Each has a folder of its name in `inputs/`.
pub const TARGETS: [(&str, Target); 14] = [
    ("apply_patch", decoders::apply_patch),
    ("backup", backup::check),
    ("cel", expression::check),
    ("field_selector", decoders::field_selector),
    ("json", decoders::json),
    ("json_patch", decoders::json_patch),
    ("jsonpath", jsonpath::check),
    ("label_selector", decoders::label_selector),
    ("merge_patch", decoders::merge_patch),
    ("protobuf", decoders::protobuf),
    ("spdy", spdy::check),
    ("strategic_patch", decoders::strategic_patch),
    ("wal", wal::check),
    ("yaml", decoders::yaml),
];
