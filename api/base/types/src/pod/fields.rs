//! Field masks: which part of a pod a reader decodes. Everything else in the JSON is skipped like an unknown field.
//!
//! The server decodes every pod at every change, and must go on scheduling a pod even if a field that only the agent needs
//! is malformed.

use serde::de::value::StrDeserializer;
use serde::de::{
    self, Deserialize, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor,
};
use serde_json::Value;
use std::fmt;

/// The JSON fields to read, each with the mask for its value. The mask of a list applies to each item.
#[derive(Clone, Copy, Debug)]
pub struct Fields(&'static [(&'static str, Fields)]);

const ALL: Fields = Fields(&[]);

impl Fields {
    /// For the scheduler and the controllers, which read the metadata of all kinds separately.
    pub const CONTROLLERS: Self = {
        const CONTAINER: Fields = Fields(&[
            ("resources", ALL),
            ("ports", ALL),
            ("image", ALL),
            ("restartPolicy", ALL),
            ("restartPolicyRules", ALL),
        ]);
        const SOURCE: Fields = Fields(&[("podCertificate", Fields(&[("keyType", ALL)]))]);
        const VOLUME: Fields = Fields(&[
            ("name", ALL),
            ("persistentVolumeClaim", ALL),
            ("ephemeral", ALL),
            ("gcePersistentDisk", ALL),
            ("awsElasticBlockStore", ALL),
            ("iscsi", ALL),
            ("rbd", ALL),
            ("projected", Fields(&[("sources", SOURCE)])),
        ]);
        const SPEC: Fields = Fields(&[
            ("containers", CONTAINER),
            ("initContainers", CONTAINER),
            ("volumes", VOLUME),
            ("nodeName", ALL),
            ("overhead", ALL),
            ("resourceClaims", ALL),
            ("resources", ALL),
            ("hostNetwork", ALL),
            ("priority", ALL),
            ("preemptionPolicy", ALL),
            ("schedulerName", ALL),
            ("schedulingGates", ALL),
            ("nodeSelector", ALL),
            ("affinity", ALL),
            ("topologySpreadConstraints", ALL),
            ("tolerations", ALL),
            ("terminationGracePeriodSeconds", ALL),
            ("hostname", ALL),
            ("subdomain", ALL),
        ]);
        const NAME: Fields = Fields(&[("name", ALL)]);
        Self(&[("metadata", NAME), ("spec", SPEC), ("status", ALL)])
    };

    /// `spec.nodeName`, and the input of `references::sent_to_agent`.
    pub const REFERENCES: Self = {
        const NAME: Fields = Fields(&[("name", ALL), ("secretName", ALL)]);
        const SOURCE: Fields = Fields(&[("configMap", NAME), ("secret", NAME)]);
        const VOLUME: Fields = Fields(&[
            ("configMap", NAME),
            ("secret", NAME),
            ("projected", Fields(&[("sources", SOURCE)])),
            ("name", ALL),
            ("persistentVolumeClaim", ALL),
            // Only its presence matters.
            ("ephemeral", NAME),
        ]);
        const KEY_REFS: Fields = Fields(&[("configMapKeyRef", NAME), ("secretKeyRef", NAME)]);
        const CONTAINER: Fields = Fields(&[
            ("env", Fields(&[("valueFrom", KEY_REFS)])),
            (
                "envFrom",
                Fields(&[("configMapRef", NAME), ("secretRef", NAME)]),
            ),
        ]);
        const SPEC: Fields = Fields(&[
            ("nodeName", ALL),
            ("volumes", VOLUME),
            ("containers", CONTAINER),
            ("initContainers", CONTAINER),
            ("ephemeralContainers", CONTAINER),
            ("imagePullSecrets", NAME),
            ("runtimeClassName", ALL),
        ]);
        Self(&[("spec", SPEC)])
    };

    /// The input of `PodSpec::qos_class`. It applies to a spec, not to a pod.
    pub(super) const SPEC_QOS: Self = {
        const CONTAINER: Fields = Fields(&[("resources", ALL)]);
        Self(&[
            ("containers", CONTAINER),
            ("initContainers", CONTAINER),
            ("resources", ALL),
        ])
    };

    /// Only these fields of a stored pod.
    pub fn select(self, json: &[u8]) -> Result<Value, serde_json::Error> {
        self.decode(json)
    }

    pub(super) fn decode<T: de::DeserializeOwned>(self, json: &[u8]) -> serde_json::Result<T> {
        // The API removes nulls from typed fields, so the second attempt is rare.
        self.read(&mut serde_json::Deserializer::from_slice(json))
            .or_else(|_| {
                let mut object = serde_json::from_slice(json)?;
                crate::json::drop_nulls(&mut object);
                self.read(&object)
            })
    }

    pub(super) fn read<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
        self,
        from: D,
    ) -> Result<T, D::Error> {
        T::deserialize(self.over(from))
    }

    fn over<T>(self, inner: T) -> Masked<T> {
        Masked {
            inner,
            fields: self,
        }
    }
}

/// Wraps each of serde's parties in turn, to carry the mask down to the maps whose keys it filters.
struct Masked<T> {
    inner: T,
    fields: Fields,
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Masked<D> {
    type Error = D::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.inner.deserialize_any(self.fields.over(visitor))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.inner.deserialize_option(self.fields.over(visitor))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct
        newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Masked<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(f)
    }

    fn visit_none<E: de::Error>(self) -> Result<V::Value, E> {
        self.inner.visit_none()
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<V::Value, D::Error> {
        self.inner.visit_some(self.fields.over(from))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<V::Value, A::Error> {
        self.inner.visit_seq(self.fields.over(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        self.inner.visit_map(MaskedMap {
            map,
            fields: self.fields,
            value_fields: ALL,
        })
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Masked<S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<S::Value, D::Error> {
        if self.fields.0.is_empty() {
            self.inner.deserialize(from)
        } else {
            self.inner.deserialize(self.fields.over(from))
        }
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Masked<A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.inner.next_element_seed(self.fields.over(seed))
    }
}

struct MaskedMap<A> {
    map: A,
    fields: Fields,
    /// The mask for the value of the key that was returned last.
    value_fields: Fields,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for MaskedMap<A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        while let Some(key) = self.map.next_key_seed(FindKey(self.fields))? {
            if let Some((name, fields)) = key {
                self.value_fields = fields;
                return seed.deserialize(StrDeserializer::new(name)).map(Some);
            }
            self.map.next_value::<IgnoredAny>()?;
        }
        Ok(None)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.map.next_value_seed(self.value_fields.over(seed))
    }
}

/// Looks a key up in a mask without copying it.
struct FindKey(Fields);

impl<'de> DeserializeSeed<'de> for FindKey {
    type Value = Option<(&'static str, Fields)>;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Self::Value, D::Error> {
        from.deserialize_str(self)
    }
}

impl Visitor<'_> for FindKey {
    type Value = Option<(&'static str, Fields)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field name")
    }

    fn visit_str<E: de::Error>(self, key: &str) -> Result<Self::Value, E> {
        Ok(self.0.0.iter().find(|(name, _)| *name == key).copied())
    }
}
