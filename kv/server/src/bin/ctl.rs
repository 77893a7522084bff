//! The program `tinykv-ctl`. Its code is in [`tools::ctl`].

fn main() -> std::process::ExitCode {
    tools::ctl::main()
}
