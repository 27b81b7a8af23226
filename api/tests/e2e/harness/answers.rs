//! Comparing the answers that two runs of a search give.

use serde_json::Value;

/// `answer` without `coverage.text` and the `to` of each searched interval, which state the time
/// of the search. Any other output is returned as it is.
pub fn without_search_time(answer: &str) -> String {
    let Ok(mut document) = serde_json::from_str::<Value>(answer) else {
        return answer.to_owned();
    };
    let Some(coverage) = document.get_mut("coverage") else {
        return answer.to_owned();
    };

    coverage["text"] = Value::Null;
    for interval in coverage["searched"].as_array_mut().into_iter().flatten() {
        interval["to"] = Value::Null;
    }

    document.to_string()
}
