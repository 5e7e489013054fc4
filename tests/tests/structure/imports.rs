//! Reads the imports of a crate from its sources. Code that exists only in tests is left out.

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use quote::ToTokens;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use syn::{Attribute, Item, UseTree};

/// The segments of a path such as `crate::log::Slot`.
type Segments = Vec<String>;

/// A module, which is a file or a part of one.
#[derive(Default)]
struct Module {
    file: PathBuf,
    /// The identifiers and literals in the code, without those of comments.
    words: Vec<String>,
    /// The paths in `use` declarations and in the code.
    paths: Vec<Segments>,
    /// The path behind each name that a `use` declares.
    aliases: BTreeMap<String, Segments>,
    /// The modules whose items are all imported.
    globs: Vec<Segments>,
    /// The names of the items that it defines.
    items: BTreeSet<String>,
}

/// The modules of one library or program, by their paths from its root.
pub struct Crate(BTreeMap<Segments, Module>);

impl Crate {
    /// Reads the crate whose `lib.rs` or `main.rs` is `root`.
    pub fn read(root: &Path) -> Self {
        let mut read = Self(BTreeMap::new());
        read.add_module(Vec::new(), root, root.parent().unwrap(), parse(root));
        read
    }

    /// For each file, the other files of this crate that define something that it names. Re-exports are followed.
    pub fn imported_files(&self) -> BTreeMap<&Path, BTreeSet<&Path>> {
        let mut imported: BTreeMap<&Path, BTreeSet<&Path>> = BTreeMap::new();
        for (name, module) in &self.0 {
            let definers = module.paths.iter().filter_map(|path| self.resolve(name, path));
            let files = definers.map(|definer| self.0[&definer].file.as_path());
            imported.entry(&module.file).or_default().extend(files.filter(|file| *file != module.file));
        }
        imported
    }

    fn add_module(&mut self, name: Segments, file: &Path, folder: &Path, items: Vec<Item>) {
        let mut module = Module { file: file.to_owned(), ..Module::default() };
        for item in items.into_iter().filter(|item| !is_for_tests(item)) {
            match item {
                Item::Mod(child) => {
                    let child_name = [name.clone(), vec![child.ident.to_string()]].concat();
                    let child_folder = folder.join(child.ident.to_string());
                    if let Some((_, items)) = child.content {
                        self.add_module(child_name, file, &child_folder, items);
                        continue;
                    }
                    let candidates = [child_folder.with_extension("rs"), child_folder.join("mod.rs")];
                    let child_file = candidates.iter().find(|file| file.exists()).unwrap();
                    self.add_module(child_name, child_file, &child_folder, parse(child_file));
                }
                Item::Use(declaration) => {
                    module.declare(Vec::new(), &declaration.tree);
                    module.scan(&[], declaration.tree.to_token_stream());
                }
                item => {
                    module.items.extend(defined_name(&item));
                    module.scan(&[], item.to_token_stream());
                }
            }
        }
        self.0.insert(name, module);
    }

    /// The module that defines the item which `path` names in the module `from`, or `None` if another crate does.
    fn resolve(&self, from: &Segments, path: &[String]) -> Option<Segments> {
        let Some((first, rest)) = path.split_first() else { return Some(from.clone()) };
        let module = &self.0[from];
        let child = [from.as_slice(), std::slice::from_ref(first)].concat();
        match first.as_str() {
            "crate" => self.resolve(&Vec::new(), rest),
            "self" => self.resolve(from, rest),
            "super" => self.resolve(&from.split_last()?.1.to_vec(), rest),
            _ if self.0.contains_key(&child) => self.resolve(&child, rest),
            _ if module.items.contains(first) => Some(from.clone()),
            _ => match module.aliases.get(first) {
                // In `use log::log`, the first name is another crate's.
                Some(target) if target[0] == *first => None,
                Some(target) => self.resolve(from, &[target, rest].concat()),
                None => {
                    let mut globs = module.globs.iter().filter(|glob| glob[0] != *first);
                    globs.find_map(|glob| self.resolve(&self.resolve(from, glob)?, path))
                }
            },
        }
    }
}

impl Module {
    fn declare(&mut self, mut path: Segments, tree: &UseTree) {
        match tree {
            UseTree::Path(step) => {
                path.push(step.ident.to_string());
                self.declare(path, &step.tree);
            }
            UseTree::Name(name) => {
                path.extend((name.ident != "self").then(|| name.ident.to_string()));
                self.aliases.insert(path.last().unwrap().clone(), path);
            }
            UseTree::Rename(rename) => {
                path.push(rename.ident.to_string());
                self.aliases.insert(rename.rename.to_string(), path);
            }
            UseTree::Glob(_) => {
                self.paths.push(path.clone());
                self.globs.push(path);
            }
            UseTree::Group(group) => {
                for tree in &group.items {
                    self.declare(path.clone(), tree);
                }
            }
        }
    }

    /// Collects the words and paths in `tokens`. Reading tokens also finds those in the arguments of macros. `prefix` is the path
    /// before the braces of a `use` declaration.
    fn scan(&mut self, prefix: &[String], tokens: TokenStream) {
        let mut path: Segments = Vec::new();
        let mut colons = 0;
        let mut is_attribute = false;
        for token in tokens {
            let continues = colons == 2 && !path.is_empty();
            colons = if is_punctuation(&token, ':') { colons + 1 } else { 0 };
            match &token {
                TokenTree::Ident(name) => {
                    if !continues {
                        self.end_path(&mut path);
                        path.extend_from_slice(prefix);
                    }
                    path.push(name.to_string());
                    self.words.push(name.to_string());
                }
                TokenTree::Group(group) if continues && group.delimiter() == Delimiter::Brace => {
                    self.scan(&std::mem::take(&mut path), group.stream());
                }
                TokenTree::Group(group) if is_attribute && group.stream().to_string().starts_with("doc") => {}
                TokenTree::Group(group) => self.scan(&[], group.stream()),
                TokenTree::Literal(literal) => self.words.push(literal.to_string()),
                TokenTree::Punct(_) if colons == 0 => self.end_path(&mut path),
                TokenTree::Punct(_) => {}
            }
            is_attribute = is_punctuation(&token, '#');
        }
        self.end_path(&mut path);
    }

    /// A lone name may be a variable, and if it is not, a `use` declaration has its whole path.
    fn end_path(&mut self, path: &mut Segments) {
        let path = std::mem::take(path);
        // The path of `pub(in crate::parent)` is no import.
        let is_visibility = self.words.iter().rev().nth(path.len()).is_some_and(|word| word == "in")
            && self.words.iter().rev().nth(path.len() + 1).is_some_and(|word| word == "pub");
        if path.len() > 1 && !is_visibility {
            self.paths.push(path);
        }
    }
}

fn parse(file: &Path) -> Vec<Item> {
    syn::parse_file(&std::fs::read_to_string(file).unwrap()).unwrap().items
}

fn is_punctuation(token: &TokenTree, char: char) -> bool {
    matches!(token, TokenTree::Punct(punctuation) if punctuation.as_char() == char)
}

fn is_for_tests(item: &Item) -> bool {
    let attributes = |input: syn::parse::ParseStream| {
        let attributes = Attribute::parse_outer(input);
        input.parse::<TokenStream>().and(attributes)
    };
    let attributes = syn::parse::Parser::parse2(attributes, item.to_token_stream()).unwrap();
    attributes.iter().any(|attribute| attribute.meta.to_token_stream().to_string() == "cfg (test)")
}

fn defined_name(item: &Item) -> Option<String> {
    let name = match item {
        Item::Const(item) => &item.ident,
        Item::Enum(item) => &item.ident,
        Item::Fn(item) => &item.sig.ident,
        Item::Macro(item) => item.ident.as_ref()?,
        Item::Static(item) => &item.ident,
        Item::Struct(item) => &item.ident,
        Item::Trait(item) => &item.ident,
        Item::Type(item) => &item.ident,
        _ => return None,
    };
    Some(name.to_string())
}
