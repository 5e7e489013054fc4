//! Decodes a request in protobuf's JSON mapping, as etcd does: null is a field's default, and a repeated field is an error.

use serde::de::{DeserializeOwned, Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use std::fmt;

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> serde_json::Result<T> {
    serde_json::from_slice(bytes).or_else(|_| {
        // The generated code refuses null.
        let WithoutNulls(value) = serde_json::from_slice(bytes)?;
        serde_json::from_value(value)
    })
}

/// A value whose objects lack the fields that were null. [`Value`] itself would keep the last of two fields with one name.
struct WithoutNulls(Value);

impl<'de> Deserialize<'de> for WithoutNulls {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor).map(Self)
    }
}

struct ValueVisitor;

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some((name, WithoutNulls(value))) = entries.next_entry::<String, _>()? {
            if fields.contains_key(&name) {
                return Err(Error::custom(format_args!("duplicate field `{name}`")));
            }
            fields.insert(name, value);
        }
        fields.retain(|_, value| !value.is_null());
        Ok(Value::Object(fields))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(WithoutNulls(item)) = elements.next_element()? {
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::{PutRequest, TxnRequest};

    #[test]
    fn json_may_have_nulls_and_unknown_fields() {
        let put: PutRequest = decode(br#"{"key":"YQ==","value":null,"lease":-7,"prevKv":true,"other":[1,0.5,null]}"#).unwrap();
        assert_eq!(put, PutRequest { key: "a".into(), lease: -7, prev_kv: true, ..PutRequest::default() });
    }

    #[test]
    fn a_repeated_field_is_refused_at_any_depth() {
        for (request, field) in [
            (r#"{"compare":[{"key":"YQ==","version":"9"}],"compare":[]}"#, "compare"),
            (r#"{"failure":null,"success":[],"success":[]}"#, "success"),
            (r#"{"success":[{"request_put":{"key":"YQ==","k\u0065y":"Yg=="}}]}"#, "key"),
            (r#"{"success":[{"request_put":{"key":"YQ==","value":"YQ==","value":null}}]}"#, "value"),
            (r#"{"success":[{"request_delete_range":{"range_end":"","rangeEnd":"AA=="}}]}"#, "rangeEnd"),
        ] {
            let message = decode::<TxnRequest>(request.as_bytes()).unwrap_err().to_string();
            assert!(message.starts_with(&format!("duplicate field `{field}`")), "{request}: {message}");
        }
    }
}
