//! `lab-stamp`, the program of `make lab`. It is separate from `lab-staff`, so that a learner builds little.

use std::process::ExitCode;

use stamper::command::Stamp;

fn main() -> ExitCode {
    let command = course::version::parse::<Stamp>();
    match course::enter_root().and_then(|root| command.run(&root)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            anstream::eprintln!("lab: {error:#}");
            ExitCode::from(3)
        }
    }
}
