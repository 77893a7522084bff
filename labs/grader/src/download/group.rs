//! Turns the files that Canvas, Moodle or Blackboard stored for one student into one submission.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context, Result};

use super::layout::{Item, has_code};
use super::names::{self, Parsed};
use super::{Download, Origin, Platform, Submission, Submitter};

/// A file or folder in a bulk download, with the fields parsed from the name that the platform gave it.
pub type Upload = (Parsed, Item);

impl Download {
    /// Adds one submission for each student in `uploads`.
    pub(super) fn add_uploads(&mut self, uploads: Vec<Upload>) -> Result<()> {
        let mut students: BTreeMap<_, Vec<Upload>> = BTreeMap::new();
        for (parsed, item) in uploads {
            let key = (parsed.platform, parsed.who.clone(), parsed.id.clone());
            students.entry(key).or_default().push((parsed, item));
        }
        let heads = students.keys().filter(|key| key.0 == Platform::Blackboard).map(|key| key.1.as_str());
        let title_len = title_len(&heads.collect::<Vec<_>>());
        for ((platform, who, id), mut uploads) in students {
            uploads.sort_by_key(|(parsed, _)| parsed.position);
            let submitter = match platform {
                Platform::Blackboard => blackboard_user(&who, title_len, &uploads),
                _ => Submitter { name: who, id, ..Submitter::default() },
            };
            self.add_student(platform, submitter, uploads)?;
        }
        Ok(())
    }

    fn add_student(&mut self, platform: Platform, submitter: Submitter, uploads: Vec<Upload>) -> Result<()> {
        let (mut code, documents): (Vec<_>, Vec<_>) = uploads.into_iter().partition(is_code);
        documents.iter().for_each(|(_, item)| {
            self.skip(&item.name, "a document, receipt or text entry, which contains no code")
        });
        let newest = code.last().map_or(0, |(parsed, _)| parsed.position);
        let mut remark = String::new();
        for (parsed, item) in remove_superseded(platform, &mut code) {
            self.skip(&item.name, "another upload of this student is graded instead");
            if parsed.position == newest {
                remark = format!("{} is newer than the graded archive and was not used", item.name);
            }
        }
        let position = code.last().map(|(parsed, _)| parsed.position).filter(|position| *position > 0);
        let name = match (platform, &code[..], position) {
            (Platform::Canvas, [(_, item)], _) => item.name.clone(),
            (Platform::Blackboard, _, time) => format!("{}_attempt_{}", submitter.login, time.unwrap_or(0)),
            (_, _, Some(attachment)) => format!("{}_{}_{attachment}", submitter.name, submitter.id),
            (_, _, None) => format!("{}_{}", submitter.name, submitter.id),
        };
        let mut error = code.iter().find_map(|(_, item)| self.failure(&item.path));
        let path = match &code[..] {
            [] => None,
            [(parsed, item)] if !names::is_source(&parsed.file) => Some(item.path.clone()),
            _ => {
                let folder = self.temporary_folder()?;
                error = error.or(gather(&code, &folder).err().map(|error| format!("{error:#}")));
                Some(folder)
            }
        };
        let origin = Origin { platform, position, submitters: vec![submitter] };
        self.add(Submission { name, path, error, remark, origin });
        Ok(())
    }
}

fn is_code((parsed, item): &Upload) -> bool {
    match (names::is_document(&parsed.file), item.path.is_dir()) {
        (true, _) => false,
        (false, true) => has_code(&item.path),
        (false, false) => !parsed.file.is_empty(),
    }
}

/// Keeps only the student's latest attempt in `code`, and returns the uploads that it removed. `code` lists
/// one student's uploads that contain code, and must be sorted from oldest to newest.
fn remove_superseded(platform: Platform, code: &mut Vec<Upload>) -> Vec<Upload> {
    let mut newest_first = code.iter().rev().map(|(parsed, _)| parsed);
    // The files of one attempt share a position, except in Canvas, where each file has its own.
    let latest = newest_first.find(|parsed| platform != Platform::Canvas || !names::is_source(&parsed.file));
    let Some(latest) = latest.map(|parsed| parsed.position) else { return Vec::new() };
    code.extract_if(.., |(parsed, _)| parsed.position != latest).collect()
}

/// Copies `uploads` into `folder` under their original names. A later upload replaces an earlier one.
fn gather(uploads: &[Upload], folder: &Path) -> Result<()> {
    for (parsed, item) in uploads {
        let file = folder.join(names::without_upload_number(&parsed.file));
        std::fs::copy(&item.path, file).with_context(|| format!("cannot copy {}", item.name))?;
    }
    Ok(())
}

/// Returns the length of the prefix that all file names in a Blackboard download share: the assignment's
/// title and the underscore after it.
fn title_len(heads: &[&str]) -> Option<usize> {
    let first = heads.first()?;
    let mut ends = first.rmatch_indices('_').map(|(at, _)| at + 1);
    ends.find(|end| heads.iter().all(|head| head.starts_with(&first[..*end])))
}

/// Identifies the submitter from `head`, the `Assignment_username` prefix of a Blackboard file name.
///
/// Both the title and the username may contain underscores, so the username is taken from Blackboard's
/// submission receipt if `uploads` has one. Otherwise it starts after the first `title_len` bytes of `head`,
/// or after the last underscore if the title's length is unknown.
fn blackboard_user(head: &str, title_len: Option<usize>, uploads: &[Upload]) -> Submitter {
    let mut receipts = uploads.iter().filter(|(parsed, _)| parsed.file.is_empty());
    let named =
        receipts.find_map(|(_, item)| read_receipt(&item.path).filter(|(_, user)| head.ends_with(user)));
    let start = title_len.or(head.rfind('_').map(|at| at + 1)).unwrap_or(0);
    let (name, login) = named.unwrap_or_else(|| (String::new(), head[start..].to_owned()));
    Submitter { name, login, label: head.to_owned(), ..Submitter::default() }
}

/// Reads the student's name and username from the first line of a Blackboard submission receipt, `Name: Jane
/// Doe (jdoe)`.
fn read_receipt(file: &Path) -> Option<(String, String)> {
    let mut bytes = Vec::new();
    file.is_file().then(|| std::fs::File::open(file))?.ok()?.take(1024).read_to_end(&mut bytes).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    let (_, person) = text.lines().next()?.split_once(':')?;
    let (name, user) = person.trim().strip_suffix(')')?.rsplit_once('(')?;
    Some((name.trim().to_owned(), user.to_owned()))
}
