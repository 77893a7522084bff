//! One student of a roster.

use serde::{Deserialize, Serialize};

/// A student. Unknown fields are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Student {
    /// The student's full name.
    pub name: String,
    /// The institution's student id.
    pub id: String,
    /// The username.
    pub login: String,
    /// The email address.
    pub email: String,
    /// The class section that the student is enrolled in.
    pub section: String,
    /// Canvas's user id.
    pub canvas_id: String,
    /// The participant number in a Moodle assignment.
    pub moodle_id: String,
    /// The student's Moodle participant numbers from earlier rosters. Moodle assigns these numbers per
    /// assignment.
    pub former_moodle_ids: Vec<String>,
    /// The GitHub username.
    pub github: String,
    /// The name of the team.
    pub team: String,
    /// The roster indices of the partners whom the roster names, and of their partners.
    pub partners: Vec<usize>,
}

impl Student {
    /// Returns the text by which reports refer to this student. That is the full name if it is known.
    /// Otherwise it is the first known one of the username, the email address and the student's other ids.
    pub fn title(&self) -> &str {
        let first_non_empty =
            [&self.name, &self.login, &self.email, &self.id, &self.github, &self.canvas_id, &self.moodle_id];
        first_non_empty.into_iter().find(|text| !text.is_empty()).map_or("", String::as_str)
    }

    /// Returns the id or account that tells this student from a namesake. It is empty if the title is all that is known.
    pub fn shown_id(&self) -> &str {
        let ids = [&self.id, &self.login, &self.email, &self.github, &self.canvas_id, &self.moodle_id];
        ids.into_iter().find(|id| !id.is_empty() && *id != self.title()).map_or("", String::as_str)
    }

    /// Returns the student's ids and accounts in lowercase, the most permanent first. Unknown ones are empty.
    pub(super) fn identifiers(&self) -> [String; 5] {
        let (id, canvas_id) = (without_leading_zeros(&self.id), without_leading_zeros(&self.canvas_id));
        [canvas_id, id, &self.login, &self.email, &self.github].map(str::to_lowercase)
    }

    /// Returns the texts that no other student may have.
    pub(super) fn unique_identifiers(&self) -> Vec<String> {
        let non_empty = self.identifiers().into_iter().enumerate().filter(|(_, text)| !text.is_empty());
        non_empty.map(|(n, text)| format!("{n} {text}")).collect()
    }
}

/// Removes the leading zeros of an id, as spreadsheets do.
pub(super) fn without_leading_zeros(id: &str) -> &str {
    Some(id.trim_start_matches('0')).filter(|rest| !rest.is_empty()).unwrap_or(id)
}
