//! Tests that the graded tests compile if a student adds a member to every public type of the course.

use std::path::Path;

use course::manifest::Course;
use course::tree::{self, Content, Files};
use labs::submission::sources::Sources;
use labs::submission::{Base, Rules};
use stamper::{Open, Stamper};
use syn::spanned::Spanned;

use crate::root;
use crate::shell::Shell;

/// Adds a variant to each public enum in `text`, and a private field to each struct that has only public
/// fields.
fn extend(text: &str) -> String {
    let is_public = |visibility: &syn::Visibility| matches!(visibility, syn::Visibility::Public(_));
    let mut extended = text.to_owned();
    for item in syn::parse_file(text).unwrap().items.iter().rev() {
        let member = match item {
            syn::Item::Enum(item_enum) if is_public(&item_enum.vis) && !item_enum.variants.is_empty() => {
                let is_error = item_enum
                    .attrs
                    .iter()
                    .any(|list| text[list.span().byte_range()].contains("thiserror::Error"));
                if is_error { "#[error(\"own\")] Own," } else { "Own," }
            }
            syn::Item::Struct(syn::ItemStruct { vis, fields: syn::Fields::Named(fields), .. })
                if is_public(vis) && fields.named.iter().all(|field| is_public(&field.vis)) =>
            {
                "pub(crate) own_field: bool,"
            }
            _ => continue,
        };
        extended.insert_str(item.span().byte_range().end - 1, member);
    }
    extended
}

#[test]
fn every_public_type_can_be_extended() {
    let course = Course::load(&root()).unwrap();
    let parts = course.parts.iter().map(|part| part.id.clone()).collect();
    let solved: Files = Stamper::new(&root()).unwrap().files(&Open::AllBut(parts)).unwrap().0;
    // All files count as given, so that the grader also completes the code that a student would have to.
    let (mut given_files, mut submitted) = (solved.clone(), Sources::default());
    let rules = Rules::new(solved.clone()).unwrap();
    let sources: Vec<&Path> = solved.keys().map(Path::new).filter(|file| rules.is_source(file)).collect();
    let manifest = given_files.get_mut(Path::new("labs/parts/2aa.toml")).unwrap();
    let restored =
        format!("restore = [{}", sources.iter().map(|file| format!("{file:?},")).collect::<String>());
    *manifest = Content::new(String::from_utf8_lossy(&manifest.bytes).replacen("restore = [", &restored, 1));
    for file in sources {
        submitted.add(file, &mut extend(&String::from_utf8_lossy(&solved[file].bytes)).as_bytes()).unwrap();
    }
    let base = Base { files: &solved, is_exact: true };
    let assembly = Rules::new(given_files).unwrap().assemble(&submitted, &base, &course.suites()).unwrap();
    assert!(assembly.own.len() > 50 && !assembly.is_rejected(), "{:?}", assembly.notes);
    let shell = Shell::new();
    tree::write(&assembly.files, &shell.path("tree"), false).unwrap();
    let packages: String = course.suites().iter().map(|suite| format!(" -p {suite}-tests")).collect();
    shell.run(
        "tree",
        &format!("cargo check --profile quick --keep-going --message-format short {packages}"),
        "",
    );
}
