//! JSONPath of printer columns: any path is refused, or evaluates without a panic and within the time limit.

#[path = "../../../api/kubernetes/kinds/src/custom/jsonpath.rs"]
mod parser;

use serde_json::Value;
use std::sync::LazyLock;

static POD: LazyLock<Value> = LazyLock::new(crate::decoders::pod);

pub fn check(input: &[u8]) {
    if let Some(path) = parser::JsonPath::parse(&String::from_utf8_lossy(input)) {
        std::hint::black_box(path.first(&POD));
    }
}
