//! The commands that grade. `main.rs` defines their flags.
//!
//! | file | command |
//! |---|---|
//! | [`grade`] | grades one submission, and prints its report |
//! | [`grade_all`] | grades a class, with the progress bar of `progress` |
//! | [`gradebook`] | writes the gradebook again from stored results, and prints its summary |
//! | [`return_feedback`] | pushes the feedback to the students' repositories |
//! | [`audit`] | checks the signatures, and grades a sample again |
//! | [`why`] | finds the student's function that makes a test fail |

pub mod audit;
pub mod grade;
pub mod grade_all;
pub mod gradebook;
mod progress;
pub mod return_feedback;
pub mod why;
