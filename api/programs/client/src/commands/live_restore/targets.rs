//! The kinds and objects that a restore's arguments name, in kubectl's forms: `KIND/NAME…`, `KIND[,KIND…]` and `KIND NAME…`.

use anyhow::{Result, bail};
use protocol::{RestoreRequest, RestoreTarget};

use crate::commands::resource::Target;
use crate::rest::Client;

/// Limits `request` to what the arguments name. `namespace` is that of `-n`.
pub async fn include(
    client: &Client,
    request: &mut RestoreRequest,
    arguments: &[String],
    namespace: Option<&str>,
) -> Result<()> {
    for word in words(arguments)? {
        let (target, namespace) = resolve(client, &word, namespace).await?;
        if request
            .namespace
            .as_ref()
            .zip(namespace.as_ref())
            .is_some_and(|(first, own)| first != own)
        {
            bail!("the objects are in different namespaces; restore one namespace at a time");
        }
        request.include.push(target);
        request.namespace = request.namespace.take().or(namespace);
    }
    // In this form, a restore from a backup reads only that object.
    if let [
        RestoreTarget {
            resource,
            name: name @ Some(_),
        },
    ] = &request.include[..]
    {
        (request.resource, request.name) = (Some(resource.clone()), name.clone());
        request.include.clear();
    }
    Ok(())
}

/// Each as `KIND` or `KIND/NAME`.
pub fn words(arguments: &[String]) -> Result<Vec<String>> {
    let has_kind = |word: &String| word.contains('/');
    let is_printed_kind = |word: &str| {
        word.split_once('/')
            .is_some_and(|(group, _)| crate::input::object::is_group(group))
    };
    match arguments {
        [kinds] if !has_kind(kinds) || kinds.split(',').skip(1).any(is_printed_kind) => {
            Ok(kinds.split(',').map(str::to_owned).collect())
        }
        [kinds, names @ ..] if !arguments.iter().any(has_kind) => Ok(kinds
            .split(',')
            .flat_map(|kind| names.iter().map(move |name| format!("{kind}/{name}")))
            .collect()),
        _ if arguments.iter().all(has_kind) => Ok(arguments.to_vec()),
        _ => bail!(
            "'{}' mixes two forms: use KIND/NAME for each object, or KIND NAME…",
            arguments.join(" ")
        ),
    }
}

/// Also returns the namespace that applies, if the kind has one.
pub async fn resolve(
    client: &Client,
    word: &str,
    namespace: Option<&str>,
) -> Result<(RestoreTarget, Option<String>)> {
    let word = &crate::commands::resource::kind_or_object(client, word.to_owned()).await?;
    let has_name = word.contains('/');
    let object = if has_name {
        word.to_owned()
    } else {
        format!("{word}/*")
    };
    let found = Target::resolve(client, &object, namespace).await?;
    let target = RestoreTarget {
        resource: found.resource(),
        name: has_name.then_some(found.name),
    };
    Ok((
        target,
        Some(found.namespace).filter(|name| !name.is_empty()),
    ))
}
