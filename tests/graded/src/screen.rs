//! Runs the selected tests for a reader: part by part, with the reports of `make`.

use crate::part::grade;
use crate::selection::Selected;

/// Runs the tests of the parts that are begun, and returns whether all of `selection` has passed. Without
/// `keep_going`, the first part that fails is the last.
pub fn run(selection: &[Selected], keep_going: bool) -> bool {
    let count = |parts: &[&Selected]| parts.iter().map(|selected| selected.names().len()).sum::<usize>();
    let runnable = Vec::from_iter(selection.iter().filter(|selected| !selected.names().is_empty()));
    let (mut started, not_started): (Vec<&Selected>, Vec<&Selected>) =
        runnable.iter().partition(|part| part.is_begun);
    println!("\nrunning {} graded test{}", count(&runnable), if count(&runnable) == 1 { "" } else { "s" });
    if let Some(next) = not_started.first() {
        println!("Not begun: {}", ids(&not_started));
        // The tests may take minutes.
        if !started.is_empty() && started.iter().all(|selected| selected.is_written) {
            println!("If the tests below pass, this step follows.\n{}", next.part.next_step());
        }
    }
    // The part that the student is writing comes first.
    started.sort_by_key(|selected| selected.is_written);
    let (mut passed, mut failed) = (Vec::new(), Vec::new());
    for selected in started {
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
    let (passed, not_run) = (count(&passed), count(&runnable) - count(&passed) - count(&failed));
    match not_started.first() {
        // The failure's report must stay on the screen.
        _ if !failed.is_empty() => {
            println!(
                "test result: FAILED in {}. Other parts: {passed} passed; {not_run} not run",
                ids(&failed)
            );
        }
        Some(next) => println!(
            "\ntest result: FAILED. {passed} passed; {not_run} not implemented yet\n\n{}\n",
            next.part.next_step()
        ),
        None => {
            let ignored = selection.iter().map(|selected| selected.tests.len()).sum::<usize>() - passed;
            println!("\ntest result: ok. {passed} passed; 0 failed; {ignored} ignored\n");
        }
    }
    failed.is_empty() && not_started.is_empty()
}

fn ids(parts: &[&Selected]) -> String {
    Vec::from_iter(parts.iter().map(|selected| selected.part.id)).join(", ")
}
