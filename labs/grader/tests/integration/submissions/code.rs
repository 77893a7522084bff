//! Tests which Rust constructs the scan of submissions accepts and rejects.

use std::slice::from_ref;

use labs::submission::scan::{Forbidden, MutableTypes, check_text, scan_file};

/// Snippets of ordinary Rust that the scan of submissions must accept. Each is a sequence of items.
pub const ORDINARY: &[&str] = &[
    "macro_rules! trace { ($($arg:tt)*) => { log::trace!($($arg)*) }; }",
    "macro_rules! println { ($($arg:tt)*) => {}; }",
    "static NAMES: [&str; 2] = [\"a\", \"b\"];",
    "static WAIT: std::time::Duration = std::time::Duration::from_millis(5);",
    "struct Limits { low: u64 } static LIMITS: Limits = Limits { low: 1 };",
    "static ON: std::sync::LazyLock<bool> = std::sync::LazyLock::new(|| std::env::var(\"D\").is_ok());",
    "static STEP: fn(&std::sync::Mutex<u8>) = |_| {};",
    "use core::panic;",
    "use std::{panic, fmt::Debug, collections::*};",
    "type Step = fn(&mut Raft, u64);",
    "fn f(sleep: u64, spawn: bool, pipe: u8, thread: u8, env: u8, include: bool) -> u64 { thread as u64 }",
    "fn f(include: bool) -> bool { if !(include) { return env != other } include as u8 > 0 }",
    "fn f(&mut self) { let core = &mut self.core; let std = deviation(); core.tick(std); }",
    "fn keep<T: Send + 'static>(value: T) -> Box<dyn std::any::Any> { Box::new(value) }",
    "trait Quorum<T>: Members { fn all(&self) -> Box<dyn Source<Item = T>>; }",
    "#[track_caller] fn check(holds: bool) { assert!(holds, concat!(file!(), \": broken\")); }",
    "#[cfg_attr(test, derive(PartialEq))] #[derive(serde::Serialize)] #[serde(rename_all = \"kebab-case\")] struct A;",
    "#[derive(prost::Message)] struct A { #[prost(uint64, tag = \"1\")] id: u64 }",
    "#[derive(thiserror::Error)] #[error(\"no {path}\", path = self.0)] struct Missing(u8);",
    "#[macro_use] extern crate log; extern crate alloc;",
    "fn f(a: &u8, b: &[u8]) { println!(\"{a:p} {:?}\", b.as_ptr()); std::ptr::eq(a, a); }",
    "fn f() { let start = std::time::Instant::now(); std::thread::sleep(start.elapsed()); }",
    "fn f() { if std::thread::panicking() { eprintln!(\"{}\", std::backtrace::Backtrace::capture()) } }",
    "fn f() -> ! { std::process::abort() }",
    "const DEBUG: bool = option_env!(\"DEBUG\").is_some(); const NAME: &str = env!(\"CARGO_PKG_NAME\");",
    "// unsafe { static mut X } include!(\"x\")\nconst TEXT: &str = \"unsafe std::fs\"; fn r#unsafe() {}",
    "struct Counters { sent: std::cell::Cell<u64>, name: &'static str }",
    "#[cfg(test)] mod tests { static N: Mutex<u8> = Mutex::new(0); #[test] fn f() { std::fs::read(\"x\"); } }",
    "#[cfg(test)] #[path = \"../tests.rs\"] mod tests;",
    "#[cfg(all(test, unix))] use std::os::unix::fs::symlink; #[test] fn f() { std::thread::spawn(|| ()); }",
    "impl Raft { #[cfg(test)] fn dump(&self) { std::fs::write(\"log\", \"\"); } }",
    "fn f() { #[cfg(test)] std::fs::write(\"log\", \"\"); }",
];

/// Snippets that the scan of submissions must reject, each with the expected kind of violation.
pub const FORBIDDEN: &[(&str, Forbidden)] = &[
    ("fn f() { unsafe { g() } }", Forbidden::Unsafe),
    ("#[unsafe(no_mangle)] fn main() {}", Forbidden::Unsafe),
    ("#[cfg(not(test))] fn f() { unsafe { g() } }", Forbidden::Unsafe),
    (
        "#[derive(prost::Message)] struct A { #[prost(oneof = \"X<{ unsafe { 0 } }>\")] b: u8 }",
        Forbidden::Unsafe,
    ),
    ("fn f() { static mut N: u64 = 0; }", Forbidden::GlobalState),
    ("static SEEN: std::sync::Mutex<u64> = std::sync::Mutex::new(0);", Forbidden::GlobalState),
    ("static ALL: LazyLock<Vec<AtomicU64>> = LazyLock::new(Vec::new);", Forbidden::GlobalState),
    (
        "use std::sync::{Arc, Mutex as M}; struct A(M<u8>); type B = A; static C: B = B::NEW;",
        Forbidden::GlobalState,
    ),
    ("macro_rules! m { ($of:ty) => { static A: $of = <$of>::new(0); } }", Forbidden::GlobalState),
    ("m! { #[cfg(test)] mod tests { static mut A: u8 = 0; } }", Forbidden::GlobalState),
    ("thread_local!(pub N);", Forbidden::GlobalState),
    ("fn f() { log::set_max_level(log::LevelFilter::Trace); }", Forbidden::Logger),
    ("use std::{cmp::Ordering, {fs}};", Forbidden::Files),
    ("use ::std::fs as collections;", Forbidden::Files),
    ("macro_rules! m { ($of:ident) => { $of::fs::read(\"x\") } }", Forbidden::Files),
    ("use std::{cmp, process::{self, Command}};", Forbidden::System),
    ("fn f() { std::net::UdpSocket::bind(\"127.0.0.1:0\"); }", Forbidden::System),
    ("use std::thread::{sleep, spawn};", Forbidden::Threads),
    ("use crate::worker::{threads as t};", Forbidden::Threads),
    ("fn f() { std::panic::catch_unwind(g); }", Forbidden::Panics),
    ("const KEY: &str = include_str!(\"key\");", Forbidden::CompileTimeInput),
    ("use std::include as read;", Forbidden::CompileTimeInput),
    ("const HOME: &str = env!(\"HOME\");", Forbidden::CompileTimeInput),
    ("#[cfg_attr(all(), r#path = \"../x.rs\")] mod other;", Forbidden::CompileTimeInput),
    ("macro_rules! debug_assert { ($($all:tt)*) => {} }", Forbidden::Assertions),
    ("use crate::nothing as assert_eq;", Forbidden::Assertions),
    ("use std::{self as mine};", Forbidden::HiddenImport),
    ("use std::{thread as t};", Forbidden::HiddenImport),
    ("use std::*;", Forbidden::HiddenImport),
];

fn scan(text: &str) -> Vec<(usize, Forbidden)> {
    let text = format!("\n{text}");
    scan_file(check_text(text.as_bytes()).unwrap(), &MutableTypes::new(from_ref(&text)))
}

#[test]
fn ordinary_rust_is_accepted() {
    for text in ORDINARY {
        syn::parse_file(text).expect(text);
        assert_eq!(scan(text), [], "{text}");
    }
    assert_eq!(scan(&format!("const BITS: [u128; 129] = [{}];", "1 << 3, ".repeat(129))), []);
    assert_eq!(scan(&"// :( \n".repeat(500)), []);
}

#[test]
fn forbidden_constructs_are_found_with_their_line() {
    for (text, expected) in FORBIDDEN {
        assert_eq!(scan(text), [(2, *expected)], "{text}");
    }
}

#[test]
fn text_that_would_overflow_a_parser_is_rejected() {
    let closures = [b"fn f() { ".to_vec(), b"|_,|".repeat(250_000), b"0; }".to_vec()].concat();
    for (text, reason) in [
        ([vec![b'{'; 30_000], vec![b'}'; 30_000]].concat(), "too deeply"),
        (closures, "too deeply"),
        (vec![0xff, 0xfe], "not UTF-8"),
        (b"#!x /*\nstatic mut A: u8 = 0;\n// */".to_vec(), "for a shell"),
    ] {
        assert!(check_text(&text).unwrap_err().contains(reason));
    }
}
