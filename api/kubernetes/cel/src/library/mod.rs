//! The functions and operators. Each library has a table of signatures for the checker, and one function that runs them all by name.
//!
//! A signature reads `names(parameters) -> result for types`. Names are separated by spaces, `self` marks a receiver, `A` and `B` are
//! type parameters, and the row is repeated with `T` standing for each of the types after `for`.

mod authorizer;
mod conversions;
mod format;
mod lists;
mod network;
mod operators;
mod optional;
mod printf;
mod quantity;
mod regex;
mod semver;
mod strings;
#[cfg(test)]
mod tests;
mod time;
mod url;

use super::node::Implementation;
use super::typing::Type;
use std::collections::BTreeMap;
use std::sync::LazyLock;

pub(super) use lists::sort_by_key;

const LIBRARIES: [(&[&str], Implementation); 13] = [
    (operators::SIGNATURES, operators::call),
    (conversions::SIGNATURES, conversions::call),
    (time::SIGNATURES, time::call),
    (optional::SIGNATURES, optional::call),
    (strings::SIGNATURES, strings::call),
    (lists::SIGNATURES, lists::call),
    (regex::SIGNATURES, regex::call),
    (url::SIGNATURES, url::call),
    (quantity::SIGNATURES, quantity::call),
    (network::SIGNATURES, network::call),
    (format::SIGNATURES, format::call),
    (semver::SIGNATURES, semver::call),
    (authorizer::SIGNATURES, authorizer::call),
];

pub(super) struct Function {
    pub name: &'static str,
    overloads: Vec<Overload>,
}

#[derive(Clone)]
struct Overload {
    has_receiver: bool,
    parameters: Vec<Type>,
    result: Type,
    /// An index of `LIBRARIES`.
    library: usize,
}

static FUNCTIONS: LazyLock<BTreeMap<&str, Function>> = LazyLock::new(|| {
    let mut functions = BTreeMap::new();
    for (library, (signatures, _)) in LIBRARIES.into_iter().enumerate() {
        for signature in signatures {
            let (names, overloads) = parse(signature, library).expect("signatures are well formed");
            for name in names.split(' ') {
                let function = functions.entry(name).or_insert(Function {
                    name,
                    overloads: Vec::new(),
                });
                function.overloads.extend_from_slice(&overloads);
            }
        }
    }
    functions
});

fn parse(signature: &'static str, library: usize) -> Option<(&'static str, Vec<Overload>)> {
    let (signature, types) = signature.split_once(" for ").unwrap_or((signature, ""));
    let (names, rest) = signature.split_once('(')?;
    let (parameters, result) = rest.split_once(") -> ")?;
    let with_receiver = parameters.strip_prefix("self ");
    let parameters = with_receiver.unwrap_or(parameters).split_terminator(", ");
    let overloads = types.split(' ').map(|t| Overload {
        has_receiver: with_receiver.is_some(),
        parameters: parameters.clone().map(|ty| Type::parse(ty, t)).collect(),
        result: Type::parse(result, t),
        library,
    });
    Some((names, overloads.collect()))
}

pub(super) fn function(name: &str) -> Option<&'static Function> {
    FUNCTIONS.get(name)
}

impl Function {
    /// The libraries with an overload that fits the arguments, and the result's type. None if no overload fits.
    pub fn resolve(
        &self,
        has_receiver: bool,
        arguments: &[Type],
    ) -> Option<(Vec<Implementation>, Type)> {
        let (mut libraries, mut results) = (Vec::new(), Vec::new());
        for overload in &self.overloads {
            let mut bound = [Type::Unknown, Type::Unknown];
            let mut pairs = overload.parameters.iter().zip(arguments);
            if overload.has_receiver == has_receiver
                && overload.parameters.len() == arguments.len()
                && pairs.all(|(parameter, argument)| parameter.accepts(argument, &mut bound))
            {
                libraries.push(overload.library);
                results.push(overload.result.substitute(&bound));
            }
        }
        libraries.dedup();
        let first = results.first()?;
        let result = if results.iter().all(|result| result.is(first)) {
            first.clone()
        } else if arguments.iter().any(Type::has_unknown) {
            Type::Unknown
        } else {
            Type::Dyn
        };
        let libraries = libraries.into_iter().map(|index| LIBRARIES[index].1);
        Some((libraries.collect(), result))
    }
}
