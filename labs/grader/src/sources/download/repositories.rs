//! Makes a download of collected repositories and some of their commits.

use std::path::{Path, PathBuf};

use super::graph::Node;
use super::timeline::Timeline;
use super::{Details, Download, Origin, Platform, Submission, Submitter};

impl Download {
    /// Returns an empty download of the collection in `folder`.
    pub(crate) fn of_repositories(folder: &Path) -> Download {
        Download { source: folder.display().to_string(), ..Download::default() }
    }

    /// Adds the repository `name` as a submission without files, which stands for its `timeline`.
    pub(crate) fn add_repository(&mut self, name: &str, students: &[Submitter], timeline: Timeline) {
        let name = name.to_owned();
        self.timelines.insert(name.clone(), timeline);
        self.add_collected(Submission::new(origin(students), name, None), Details::default());
    }

    /// Adds the commit `node` of the repository `name`. Its files are in the archive `file`, unless there is an `error`.
    pub(crate) fn add_commit(
        &mut self,
        name: &str,
        students: &[Submitter],
        node: &Node<'_>,
        file: PathBuf,
        error: Option<anyhow::Error>,
    ) {
        let submission = Submission::new(origin(students), node.commit.name(name), Some(file));
        let details = Details {
            content: node.commit.id.clone(),
            time: Some(node.time),
            repository: Some(name.to_owned()),
            is_clone: true,
            ..Details::default()
        };
        self.add_collected(
            Submission { error: error.map(|error| format!("{error:#}")), ..submission },
            details,
        );
    }

    fn add_collected(&mut self, submission: Submission, details: Details) {
        let (name, sources) = (submission.name.clone(), [self.source.clone()].into());
        self.details.insert(name.clone(), Details { name, sources, ..details });
        self.submissions.push(submission);
    }
}

fn origin(students: &[Submitter]) -> Origin {
    Origin { platform: Platform::Plain, position: None, submitters: students.to_vec() }
}
