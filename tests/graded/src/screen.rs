//! Runs the selected tests for a reader: part by part, with the reports of `make`.

use crate::part::grade;
use crate::selection::Selected;

/// Runs the tests of the parts that are begun, and returns whether all of `selection` has passed. Without
/// `keep_going`, the first part that fails is the last.
pub fn run(selection: &[Selected], keep_going: bool) -> bool {
    let count = |parts: &[&Selected]| parts.iter().map(|selected| selected.names().len()).sum::<usize>();
    let due = Vec::from_iter(selection.iter().filter(|selected| !selected.names().is_empty()));
    let (mut begun, not_begun): (Vec<&Selected>, Vec<&Selected>) = due.iter().partition(|part| part.is_begun);
    println!("\nrunning {} graded test{}", count(&due), if count(&due) == 1 { "" } else { "s" });
    if let Some(next) = not_begun.first() {
        println!("Not begun: {}", ids(&not_begun));
        // The tests may take minutes.
        if !begun.is_empty() && begun.iter().all(|selected| selected.is_written) {
            println!("If the tests below pass, this step follows.\n{}", next.part.first_step);
        }
    }
    // The part that the student is writing comes first.
    begun.sort_by_key(|selected| selected.is_written);
    let (mut passed, mut failed) = (Vec::new(), Vec::new());
    for selected in begun {
        let (id, filter) = (selected.part.id, selected.filter());
        println!(
            "\nTesting {}`make project{id}`.",
            if filter.is_some() { "a selection of " } else { "as with " }
        );
        let status = grade(id, filter.as_deref()).status().expect("sh can be started");
        if status.success() {
            passed.push(selected);
            continue;
        }
        failed.push(selected);
        // Any status but 1 is an error that the other parts would repeat.
        if !keep_going || status.code() != Some(1) {
            break;
        }
    }
    let (passed, not_run) = (count(&passed), count(&due) - count(&passed) - count(&failed));
    match not_begun.first() {
        // The failure's report must stay on the screen.
        _ if !failed.is_empty() => {
            println!(
                "test result: FAILED in {}. Other parts: {passed} passed; {not_run} not run",
                ids(&failed)
            );
        }
        Some(next) => println!(
            "\ntest result: FAILED. {passed} passed; {not_run} not implemented yet\n\n{}\n",
            next.part.first_step
        ),
        None => {
            let ignored = selection.iter().map(|selected| selected.tests.len()).sum::<usize>() - passed;
            println!("\ntest result: ok. {passed} passed; 0 failed; {ignored} ignored\n");
        }
    }
    failed.is_empty() && not_begun.is_empty()
}

fn ids(parts: &[&Selected]) -> String {
    Vec::from_iter(parts.iter().map(|selected| selected.part.id)).join(", ")
}
