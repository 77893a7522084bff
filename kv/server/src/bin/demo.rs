//! The program `tinykv-demo`. Its code is in [`tools::demo`].

fn main() -> std::process::ExitCode {
    tools::demo::main()
}
