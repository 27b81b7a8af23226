//! Creates the data directory of a cluster that takes over from Kubernetes. Like a fork, it resets nothing.

use super::first_start::MARKER;
use super::writer::{MAX_BYTES, MAX_CHANGES, Writer};
use super::{RestoreSeams, failed, fork, refused, start_new_cluster};
use crate::local_proposal::new_id;
use admission::write::claims;
use apiserver::secrets::records::State;
use apiserver::secrets::{Keyring, SECRETS};
use apiserver::service_accounts::keys;
use archive::ArchiveError;
use archive::secret_keys::SecretKeys;
use eventstore::{
    Body, Change, Command, Intent, MAX_SUPPORTED_VERSION, Mutation, Object, Stamps, Time,
};
use eventstore::{Hidden, InImport};
use eventstore_disk::{Store, StoreConfig};
use seams::{SystemClock, SystemEntropy};
use serde_json::Value;
use std::path::Path;

pub struct Import<'a> {
    /// With the source's stamps, and Secrets in plaintext.
    pub objects: Vec<&'a Object>,
    /// The JWKs that verify the source's tokens.
    pub token_keys: &'a [Value],
    /// Every revision is above this one, because a watch from a revision that is still to come would stay silent.
    pub above: u64,
    pub keyring: Keyring,
    pub user: &'a str,
}

/// Returns the new cluster's revision.
pub fn write(import: Import, data_dir: &Path) -> Result<u64, ArchiveError> {
    let (directory, database) = fork::open(data_dir)?;
    let store =
        Store::open(directory.clone(), &database, StoreConfig::default()).map_err(failed)?;
    let outside = RestoreSeams {
        directory,
        clock: &SystemClock,
        entropy: &SystemEntropy,
    };
    let mut writer = Writer {
        store: &store,
        outside: &outside,
        user: import.user,
        at: 1,
        id: new_id(outside.entropy),
        before: 0,
        not_before: Time::default(),
    };
    writer.take(
        Intent::Bootstrap,
        Command::Bootstrap {
            cluster: new_id(outside.entropy).uuid,
            level: MAX_SUPPORTED_VERSION,
        },
    )?;
    start_new_cluster(&mut writer, import.above, MAX_SUPPORTED_VERSION)?;
    let mut changes = vec![State::On(import.keyring.header().active.clone()).change()];
    changes.extend(
        import
            .token_keys
            .iter()
            .filter_map(|jwk| keys::imported(jwk, store.view().time())),
    );
    append(&mut writer, changes)?;

    let (view, secret_keys) = (
        store.view(),
        SecretKeys {
            keyring: Some(import.keyring),
            may_leave_out: false,
        },
    );
    let sealer = secret_keys.secrets(&view).sealer();
    let copies = import.objects.into_iter().map(|object| {
        let (
            Stamps {
                uid,
                created,
                deletion,
                ..
            },
            mut body,
        ) = (object.stamps, object.body());
        if object.key.resource == SECRETS {
            let mut secret = object.to_value();
            sealer
                .seal(&view, &object.key, &mut secret)
                .map_err(|error| refused(error.message))?;
            body = Body::cut(&secret).map_err(failed)?;
        }
        Ok(Change {
            key: object.key.clone(),
            what: Mutation::Copy {
                body,
                uid,
                created,
                deletion,
            },
        })
    });
    append(&mut writer, copies.collect::<Result<_, ArchiveError>>()?)?;
    append(&mut writer, claims::missing(&store.view()))?;
    store.flush().map_err(failed)?;
    secret_keys
        .install(&view, &*outside.directory, outside.entropy)
        .map_err(refused)?;
    outside
        .directory
        .write_file(MARKER, b"{}")
        .map_err(failed)?;
    Ok(store.view().revision)
}

fn append(writer: &mut Writer, changes: Vec<Change>) -> Result<(), ArchiveError> {
    let mut changes = changes
        .into_iter()
        .filter(|it| Hidden::of(&it.key).is_none_or(|it| it.in_import() == InImport::Build))
        .peekable();
    while changes.peek().is_some() {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while let Some(change) = changes.next_if(|_| batch.len() < MAX_CHANGES && bytes < MAX_BYTES)
        {
            bytes += change.what.body().map_or(0, Body::len);
            batch.push(change);
        }
        // One batch is not the cause of the next.
        writer.before = 0;
        writer.take(Intent::Listed { is_first: true }, Command::Objects(batch))?;
    }
    Ok(())
}
