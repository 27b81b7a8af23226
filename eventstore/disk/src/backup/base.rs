//! A base: the objects that existed at one revision, in pages. A restore can start from it.

use super::file::{self, Builder, Format, Head, Kind};
use super::{FileError, Omissions};
use crate::{ReadError, Store, StoreError};
use bytes::Bytes;
use eventstore::{Beginning, Key, Object, Salt, Settings, Stamps, Text, decode};
use serde::{Deserialize, Serialize};
use std::ops::Bound;

const KIND: &Kind = &Kind("reckon base 1\n", "reckon base 2\n");
/// A page ends at this many objects, or this many uncompressed bytes.
const PAGE_OBJECTS: usize = 2_000;
const PAGE_BYTES: usize = 8 << 20;

/// The header of one page of a base. Frozen: format 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BaseHead {
    pub beginning: Beginning,
    /// The encoded envelope of the event that ends at the base's revision.
    pub event: Bytes,
    /// The page number, starting at 0.
    pub page: u32,
    /// The start of the next page; `None` on the last page.
    pub next: Option<Continue>,
    pub objects: u64,
    /// Resources that lack objects, because they were pruned past the base's revision.
    pub without: Vec<Text>,
    /// From when on those are whole again. Format 2 stores this and the settings after the other fields.
    #[serde(skip)]
    pub omissions: Omissions,
    /// As of the base's revision.
    #[serde(skip)]
    pub settings: Settings,
}

impl BaseHead {
    fn decode(head: &Head) -> Result<Self, FileError> {
        if head.format == Format::One {
            let head: Self = decode(head.encoded)?;
            let omissions = Omissions::total(head.without.clone());
            return Ok(Self { omissions, ..head });
        }
        let (head, omissions, settings): (Self, _, _) = decode(head.encoded)?;
        Ok(Self {
            omissions,
            settings,
            ..head
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Base {
    pub head: BaseHead,
    pub objects: Vec<Object>,
}

/// An object as stored in a base.
#[derive(Serialize, Deserialize)]
struct StoredObject {
    key: Key,
    stamps: Stamps,
    salt: Salt,
    body: eventstore::Body,
}

impl Base {
    pub fn read(bytes: &[u8]) -> Result<Self, FileError> {
        let (head, objects) = file::read::<StoredObject>(KIND, bytes)?;
        let head = BaseHead::decode(&head)?;
        if head.objects != objects.len() as u64 {
            return Err(FileError::HeaderMismatch(format!(
                "{} objects",
                head.objects
            )));
        }
        let objects = objects
            .into_iter()
            .map(|written| Object::stamp(written.key, &written.body, written.stamps, written.salt));
        Ok(Self {
            head,
            objects: objects.collect(),
        })
    }

    /// Reads the header from the first few kilobytes of a file, without verifying the checksum.
    pub fn read_head(beginning: &[u8]) -> Result<BaseHead, FileError> {
        BaseHead::decode(&file::head(KIND, beginning)?.0)
    }
}

/// Where the next page of a base begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Continue {
    /// The revision of all pages.
    pub revision: u64,
    page: u32,
    resource: String,
    /// The page starts after this (namespace, name).
    after: Option<(String, String)>,
}

impl Continue {
    /// The first page of a base at the end of any event that the store still has.
    pub fn at(revision: u64) -> Self {
        Self {
            revision,
            page: 0,
            resource: String::new(),
            after: None,
        }
    }
}

impl Store {
    /// Encodes one page of a base, and returns its header and the file. Without `from`, the base is taken at the horizon; the
    /// result is then `None` if history is complete, because the archive needs no base.
    pub fn base_page(
        &self,
        from: Option<Continue>,
    ) -> Result<Option<(BaseHead, Vec<u8>)>, ReadError> {
        let horizon = self.horizon();
        let mut at = match from {
            Some(from) if from.revision > 0 => {
                self.check_event_end(from.revision)?;
                from
            }
            _ if horizon == 0 => return Ok(None),
            _ => Continue::at(self.event_end(horizon)?),
        };
        let published = self.published();
        let retention = published.view.retention.clone();
        let missing = || {
            let what = format_args!("event {}", at.revision).to_string();
            published.history.corrupt(what, "record is missing")
        };
        let event = self.recorded_at(at.revision)?.ok_or_else(missing)?;
        let mut builder = Builder::default();
        let (mut objects, mut bytes) = (0, 0);
        let (mut next, mut without) = (None, Vec::new());
        let resources: Vec<Text> = published.view.resources().cloned().collect();
        for resource in &resources {
            if retention.horizon_of(resource) > at.revision {
                without.push(resource.clone());
            }
        }
        'all: for resource in &resources {
            // Of a resource that was pruned past the base, only the versions that lasted until its horizon are left.
            let readable = retention.horizon_of(resource).max(at.revision);
            let is_omitted = readable > at.revision && readable > published.view.revision;
            if **resource < *at.resource || is_omitted {
                continue;
            }
            let mut after = at.after.take().filter(|_| **resource == *at.resource);
            loop {
                let start = after
                    .as_ref()
                    .map_or(Bound::Unbounded, |(namespace, name)| {
                        Bound::Excluded((Text::from(&**namespace), Text::from(&**name)))
                    });
                let range = (start, Bound::Unbounded);
                let page = self.list_at(resource, None, readable, range, PAGE_OBJECTS)?;
                for object in &page.objects {
                    let key = &object.key;
                    after = Some((key.namespace.to_string(), key.name.to_string()));
                    if object.revision() > at.revision {
                        continue;
                    }
                    let written = StoredObject {
                        key: object.key.clone(),
                        stamps: object.stamps,
                        salt: object.salt,
                        body: object.body(),
                    };
                    bytes += builder.add(&written);
                    objects += 1;
                    if objects >= PAGE_OBJECTS || bytes >= PAGE_BYTES {
                        next = Some(Continue {
                            revision: at.revision,
                            page: at.page + 1,
                            resource: resource.to_string(),
                            after,
                        });
                        break 'all;
                    }
                }
                if !page.more {
                    break;
                }
            }
        }
        let head = BaseHead {
            beginning: Beginning {
                cluster: published.view.cluster,
                level: published.view.level,
                revision: at.revision,
                digest: event.digest,
                position: event.envelope.position,
                clock: event.envelope.time,
            },
            event: event.encoded,
            page: at.page,
            next,
            objects: objects as u64,
            omissions: Omissions::up_to(&without, |it| retention.horizon_of(it)),
            without,
            settings: published.view.settings.as_of(at.revision),
        };
        let file = builder.finish(KIND, &(&head, &head.omissions, &head.settings));
        let file = file.map_err(|error| encoding_failed(&error))?;
        Ok(Some((head, file)))
    }
}

/// Compressing into a buffer fails only if memory runs out.
fn encoding_failed(error: &FileError) -> StoreError {
    StoreError::Broken(format!("failed to encode a backup base: {error}"))
}
