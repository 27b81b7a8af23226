//! The static type of a kind's objects, against which an admission policy's expressions are checked.

use super::schema::escape;
use super::typing::{Object, Type};
use schema::{Schema, Shape};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) fn of(schema: &Schema) -> Type {
    named(schema, &mut BTreeMap::new())
}

/// A struct is `dyn` in `known` while its fields are visited, which ends the recursion of a type that contains itself.
fn named<'s>(schema: &'s Schema, known: &mut BTreeMap<&'s str, Type>) -> Type {
    match schema.shape {
        Shape::Any | Shape::Quantity | Shape::IntOrString => return Type::Dyn,
        Shape::Time | Shape::MicroTime => return Type::Named("timestamp"),
        Shape::Struct(_) if schema.preserves_unknown => return Type::Dyn,
        Shape::Struct(_) => {}
    }
    if let Some(ty) = known.get(schema.name.as_str()) {
        return ty.clone();
    }
    known.insert(&schema.name, Type::Dyn);
    let fields = schema.fields().iter();
    let fields =
        fields.filter_map(|field| Some((escape(&field.name)?, of_field(&field.ty, known))));
    let ty = Type::Object(Arc::new(Object {
        fields: Some(fields.collect()),
        name: schema.name.clone(),
    }));
    known.insert(&schema.name, ty.clone());
    ty
}

fn of_field<'s>(ty: &'s schema::Type, known: &mut BTreeMap<&'s str, Type>) -> Type {
    match ty {
        schema::Type::String => Type::STRING,
        schema::Type::Bytes => Type::Named("bytes"),
        schema::Type::Int32 | schema::Type::Int64 => Type::INT,
        schema::Type::Double => Type::Named("double"),
        schema::Type::Bool => Type::BOOL,
        schema::Type::List(element) => Type::list(of_field(element, known)),
        schema::Type::Map(element) => Type::map(Type::STRING, of_field(element, known)),
        schema::Type::Named(reference) => named(reference.schema(), known),
        schema::Type::Any => Type::Dyn,
    }
}
