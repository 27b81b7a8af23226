//! Kubernetes' authorizer library. Expressions that use it compile; no evaluation is given an authorizer yet.

use crate::cel::budget::Budget;
use crate::cel::error::failed;
use crate::cel::value::{Outcome, Value};

pub(super) const SIGNATURES: &[&str] = &[
    "path(self kubernetes.authorization.Authorizer, string) -> kubernetes.authorization.PathCheck",
    "group(self kubernetes.authorization.Authorizer, string) -> kubernetes.authorization.GroupCheck",
    "serviceAccount(self T, string, string) -> T for kubernetes.authorization.Authorizer",
    "resource(self kubernetes.authorization.GroupCheck, string) -> kubernetes.authorization.ResourceCheck",
    "subresource namespace name fieldSelector labelSelector(self T, string) -> T for kubernetes.authorization.ResourceCheck",
    "check(self T, string) -> kubernetes.authorization.Decision for kubernetes.authorization.PathCheck kubernetes.authorization.ResourceCheck",
    "allowed errored(self kubernetes.authorization.Decision) -> bool",
    "reason error(self kubernetes.authorization.Decision) -> string",
];

pub(super) fn call<'a>(_: &str, _: &[Value<'a>], _: &mut Budget) -> Outcome<'a> {
    Err(failed("no authorizer is available"))
}
