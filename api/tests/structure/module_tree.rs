//! Reads a crate's modules, and resolves each path in them to the module that defines it. Test code and macro arguments are left out.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use syn::visit::{self, Visit};
use syn::{Attribute, Item, UseTree};

/// A module's path from the crate's root, or a path as the source writes it.
pub type Names = Vec<String>;

/// Re-exports followed for one path.
const MAX_HOPS: usize = 12;

#[derive(Default)]
pub struct ModuleTree(BTreeMap<Names, Module>);

#[derive(Default)]
struct Module {
    has_own_file: bool,
    /// Imported names, and the paths that they stand for.
    imports: BTreeMap<String, Names>,
    globs: Vec<Names>,
    paths: BTreeSet<Names>,
    /// The names of its own items.
    items: BTreeSet<String>,
}

impl ModuleTree {
    pub fn read(root: &Path) -> Self {
        let mut tree = Self::default();
        tree.add(Vec::new(), &parse(root), root.parent().unwrap(), true);
        tree
    }

    /// Whether the module has submodules in files of their own.
    pub fn is_folder(&self, name: &[String]) -> bool {
        let mut modules = self.0.iter();
        modules.any(|(other, module)| {
            module.has_own_file && other.len() > name.len() && other.starts_with(name)
        })
    }

    /// (user, definer) for every use of one module's item by another.
    pub fn edges(&self) -> BTreeSet<(Names, Names)> {
        let mut edges = BTreeSet::new();
        for (name, module) in &self.0 {
            let definers = module
                .paths
                .iter()
                .filter_map(|path| self.resolve(name, path, MAX_HOPS));
            edges.extend(definers.map(|definer| (name.clone(), definer)));
        }
        edges
    }

    fn add(&mut self, name: Names, items: &[Item], folder: &Path, has_own_file: bool) {
        let mut module = Module {
            has_own_file,
            ..Module::default()
        };
        for item in items.iter().filter(|item| !is_test(attributes(item))) {
            let Item::Mod(child) = item else {
                module.items.extend(item_name(item));
                module.visit_item(item);
                continue;
            };
            // A module with a path is another package's file, and is checked there.
            if child.attrs.iter().any(|it| it.path().is_ident("path")) {
                continue;
            }
            let own = child.ident.to_string();
            let (folder, name) = (folder.join(&own), [&name[..], &[own]].concat());
            match &child.content {
                Some((_, items)) => self.add(name, items, &folder, false),
                None => {
                    let file = Some(folder.with_extension("rs")).filter(|file| file.exists());
                    self.add(
                        name,
                        &parse(&file.unwrap_or(folder.join("mod.rs"))),
                        &folder,
                        true,
                    );
                }
            }
        }
        self.0.insert(name, module);
    }

    /// The module that defines `path`, as written in the module `at`. None for another crate's item, or a local name.
    fn resolve(&self, at: &[String], path: &[String], hops: usize) -> Option<Names> {
        let Some((first, rest)) = path.split_first() else {
            return Some(at.to_vec());
        };
        let module = self.0.get(at)?;
        let child = [at, &path[..1]].concat();
        match first.as_str() {
            "crate" => self.resolve(&[], rest, hops),
            "super" => self.resolve(at.split_last()?.1, rest, hops),
            "self" => self.resolve(at, rest, hops),
            _ if self.0.contains_key(&child) => self.resolve(&child, rest, hops),
            _ if module.items.contains(first) => Some(at.to_vec()),
            _ => {
                let follow = |start: &[String], rest: &[String]| {
                    self.resolve(at, &[start, rest].concat(), hops.checked_sub(1)?)
                };
                match module.imports.get(first) {
                    Some(imported) => follow(imported, rest),
                    None => module
                        .globs
                        .iter()
                        .filter(|glob| glob[0] != *first)
                        .find_map(|glob| follow(glob, path)),
                }
            }
        }
    }
}

impl Module {
    fn import(&mut self, mut path: Names, tree: &UseTree) {
        let (ident, alias) = match tree {
            UseTree::Path(step) => {
                path.push(step.ident.to_string());
                return self.import(path, &step.tree);
            }
            UseTree::Group(group) => {
                return group
                    .items
                    .iter()
                    .for_each(|tree| self.import(path.clone(), tree));
            }
            UseTree::Glob(_) => {
                self.globs.push(path.clone());
                self.paths.insert(path);
                return;
            }
            UseTree::Name(name) => (&name.ident, None),
            UseTree::Rename(rename) => (&rename.ident, Some(rename.rename.to_string())),
        };
        if ident != "self" {
            path.push(ident.to_string());
        }
        let name = alias.unwrap_or_else(|| path[path.len() - 1].clone());
        self.paths.insert(path.clone());
        self.imports.insert(name, path);
    }
}

impl Visit<'_> for Module {
    fn visit_item_use(&mut self, item: &syn::ItemUse) {
        self.import(Vec::new(), &item.tree);
    }

    fn visit_path(&mut self, path: &syn::Path) {
        let names: Names = path
            .segments
            .iter()
            .map(|segment| segment.ident.to_string())
            .collect();
        // One word is a variable, or a name that is imported or defined here.
        if names.len() > 1 {
            self.paths.insert(names);
        }
        visit::visit_path(self, path);
    }

    fn visit_impl_item_fn(&mut self, item: &syn::ImplItemFn) {
        if !is_test(&item.attrs) {
            visit::visit_impl_item_fn(self, item);
        }
    }

    /// `pub(in path)` is no use of that path.
    fn visit_visibility(&mut self, _: &syn::Visibility) {}
}

fn parse(file: &Path) -> Vec<Item> {
    let source =
        std::fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    syn::parse_file(&source).unwrap().items
}

fn is_test(attributes: &[Attribute]) -> bool {
    let lists = attributes
        .iter()
        .filter_map(|attribute| attribute.meta.require_list().ok());
    lists
        .into_iter()
        .any(|list| list.path.is_ident("cfg") && list.tokens.to_string() == "test")
}

fn attributes(item: &Item) -> &[Attribute] {
    match item {
        Item::Mod(item) => &item.attrs,
        Item::Use(item) => &item.attrs,
        Item::Fn(item) => &item.attrs,
        Item::Impl(item) => &item.attrs,
        _ => &[],
    }
}

fn item_name(item: &Item) -> Option<String> {
    let ident = match item {
        Item::Const(item) => &item.ident,
        Item::Enum(item) => &item.ident,
        Item::Fn(item) => &item.sig.ident,
        Item::Static(item) => &item.ident,
        Item::Struct(item) => &item.ident,
        Item::Trait(item) => &item.ident,
        Item::Type(item) => &item.ident,
        _ => return None,
    };
    Some(ident.to_string())
}
