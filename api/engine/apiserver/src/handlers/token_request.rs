//! `POST` of a TokenRequest to a ServiceAccount's `token`. Nothing is stored.

use super::subresources::schema;
use super::{body, review, token_restriction};
use crate::errors;
use crate::request::options::WriteOptions;
use crate::request::{RequestContext, Target};
use crate::response::Reply;
use crate::service_accounts::{BoundObject, TokenSpec};
use eventstore::Object;
use kinds::kind::Subresource;
use serde_json::{Value, json};
use types::error::{FieldError, StatusError};
use types::json::{items, text};

const GROUP: &str = "authentication.k8s.io";
const KIND: &str = "TokenRequest";
const DEFAULT_S: i64 = 3_600;
const SHORTEST_S: i64 = 600;
const LONGEST_S: i64 = 1 << 32;

pub(super) async fn serve(call: &RequestContext, target: &Target) -> Result<Reply, StatusError> {
    let accept = call.accept()?;
    let options = WriteOptions::read(call, "CreateOptions")?;
    let accounts = call.api.security().service_accounts.clone();
    let accounts = accounts.ok_or_else(StatusError::no_such_path)?;
    let (mut request, mut warnings) =
        body::decode_body(call, schema(GROUP, "v1", KIND)?, options.validation)?;
    check_place(target, &request)?;
    let admitting = review::unstored(
        call,
        target,
        Subresource::Token,
        &mut request,
        Some(&options),
    );
    warnings.extend(admitting.await?);
    let view = call.replica().linearizable(call.deadline).await;
    let view = view.map_err(|error| errors::unavailable(&error))?;
    let account = view.get(&target.key()).ok_or_else(|| target.not_found())?;
    complete(&mut request, account)?;
    let spec = spec(target, &request["spec"])?;
    token_restriction::check(call, &view, &spec).await?;
    let issued = accounts.issue(&view, &spec, call.deadline).await?;
    if issued.expiration_s < spec.expiration_s {
        warnings.push(format!(
            "requested expiration of {} seconds shortened to {} seconds",
            spec.expiration_s, issued.expiration_s
        ));
    }
    call.requester.annotate(
        "authentication.kubernetes.io/issued-credential-id",
        format!("JTI={}", issued.id),
    );
    let detail = format!(
        "token for {} s, audiences {}",
        issued.expiration_s,
        issued.audiences.join(", ")
    );
    call.registry().access_log().record(
        &call.sender(),
        protocol::AccessVerb::Issue,
        &account.key,
        &detail,
    );
    let expires = issued.issued_at.plus_ms(issued.expiration_s * 1_000);
    request["metadata"]["creationTimestamp"] = json!(issued.issued_at.to_string());
    request["spec"] = json!({
        "audiences": issued.audiences,
        "expirationSeconds": issued.expiration_s,
        "boundObjectRef": request["spec"]["boundObjectRef"],
    });
    request["status"] = json!({"token": issued.token, "expirationTimestamp": expires.to_string()});
    Ok(Reply::value(accept, 201, &request).with_warnings(warnings))
}

fn check_place(target: &Target, request: &Value) -> Result<(), StatusError> {
    for (field, own) in [("name", &target.name), ("namespace", &target.namespace)] {
        let given = text(&request["metadata"][field]);
        if !given.is_empty() && given != own {
            let why = format!("must match the service account {field} if specified");
            let error = FieldError::invalid(format!("metadata.{field}"), given, why);
            return Err(StatusError::invalid(GROUP, KIND, &target.name, [error]));
        }
    }
    Ok(())
}

/// Fills in the account's name, namespace and uid, and the default lifetime.
fn complete(request: &mut Value, account: &Object) -> Result<(), StatusError> {
    let (given, uid) = (text(&request["metadata"]["uid"]), account.uid().to_string());
    if !given.is_empty() && given != uid {
        let why = format!(
            "the UID in the token request ({given}) does not match the UID of the service account ({uid})"
        );
        return Err(StatusError::conflict(GROUP, KIND, &account.key.name, &why));
    }
    request["metadata"]["name"] = json!(&*account.key.name);
    request["metadata"]["namespace"] = json!(&*account.key.namespace);
    request["metadata"]["uid"] = json!(uid);
    if request["spec"]["expirationSeconds"].is_null() {
        request["spec"]["expirationSeconds"] = json!(DEFAULT_S);
    }
    Ok(())
}

fn spec(target: &Target, spec: &Value) -> Result<TokenSpec, StatusError> {
    let expiration_s = spec["expirationSeconds"].as_i64().unwrap_or(DEFAULT_S);
    let fault = match expiration_s {
        ..SHORTEST_S => Some("may not specify a duration less than 10 minutes"),
        SHORTEST_S..=LONGEST_S => None,
        _ => Some("may not specify a duration larger than 2^32 seconds"),
    };
    if let Some(why) = fault {
        let error = FieldError::invalid("spec.expirationSeconds", expiration_s, why);
        return Err(StatusError::invalid(GROUP, KIND, "", [error]));
    }
    let owned = |value: &Value| text(value).to_owned();
    let bound = &spec["boundObjectRef"];
    Ok(TokenSpec {
        namespace: target.namespace.clone(),
        account: target.name.clone(),
        audiences: items(&spec["audiences"]).iter().map(owned).collect(),
        expiration_s,
        bound_to: bound.is_object().then(|| BoundObject {
            api_version: owned(&bound["apiVersion"]),
            kind: owned(&bound["kind"]),
            name: owned(&bound["name"]),
            uid: owned(&bound["uid"]),
        }),
    })
}
