//! Replaces a text of the code under test that would mislead a student in a failure report.

use std::sync::OnceLock;

use verdict::Failure;

static REPLACEMENT: OnceLock<(&str, &str)> = OnceLock::new();

/// Makes all failure reports of this process show `replacement` in the place of `text`. Only the first call
/// has an effect.
pub fn replace(text: &'static str, replacement: &'static str) {
    REPLACEMENT.get_or_init(|| (text, replacement));
}

/// Rewords the observations and the event log of `failure`.
pub(crate) fn apply(failure: &mut Failure) {
    let Some((text, replacement)) = REPLACEMENT.get() else { return };
    let observations = failure.findings.iter_mut().map(|finding| &mut finding.seen);
    observations.chain(&mut failure.story).for_each(|line| *line = line.replace(text, replacement));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exact::{self, Promise};

    #[test]
    fn the_text_is_replaced_in_the_observation_and_the_event_log() {
        replace("buy a new disk", "a sync is missing");
        let body = || {
            crate::story::note("stops: buy a new disk".to_owned());
            Err(Promise::new("", "", "").broken("entry 6 is lost; buy a new disk".to_owned()))
        };
        let mut failure = exact::run("a::b", "", body).unwrap_err();
        apply(&mut failure);
        assert_eq!(failure.findings[0].seen, "entry 6 is lost; a sync is missing");
        assert_eq!(failure.story, ["stops: a sync is missing"]);
    }
}
