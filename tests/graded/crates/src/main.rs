//! Stands for the students' crates among the default members of a student tree. `cargo check` then compiles them,
//! and `cargo test` does not. It is a program because `cargo test NAME` would compile a library.

fn main() -> std::process::ExitCode {
    eprintln!("`cargo run` has nothing to start here. `make` lists the commands.");
    std::process::ExitCode::FAILURE
}
