//! Turns the files that Canvas, Moodle, Blackboard or Brightspace stored for one student into one submission.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context, Result};
use labs::submission::unused::distinct_lines;

use super::content::{self, Content};
use super::layout::Item;
use super::names::{self, ParsedName, Site};
use super::{Details, Download, Origin, Submission, Submitter};

/// A file or folder in a bulk download, with the fields parsed from the name that the platform gave it.
pub type Upload = (ParsedName, Item);

/// The reason for skipping an earlier attempt.
pub const SUPERSEDED: &str = "a later upload is graded instead";

impl Download {
    /// Adds one submission for each student in `uploads`.
    pub(super) fn add_uploads(&mut self, uploads: Vec<Upload>) -> Result<()> {
        let mut students: BTreeMap<_, Vec<Upload>> = BTreeMap::new();
        for (parsed, item) in uploads {
            // Attempts whose order is unknown are all graded.
            let is_unordered = parsed.site == Site::Brightspace && parsed.time.is_none();
            let attempt = is_unordered.then(|| platform_prefix(&parsed, &item).to_owned());
            let key = (parsed.site, parsed.submitter.clone(), parsed.id.clone(), attempt);
            students.entry(key).or_default().push((parsed, item));
        }
        let heads = students.keys().filter(|key| key.0 == Site::Blackboard).map(|key| key.1.as_str());
        let title_len = title_prefix_len(&heads.collect::<Vec<_>>());
        for ((site, student_name, id, _), mut uploads) in students {
            uploads.sort_by_key(|(parsed, _)| (parsed.upload_order, !parsed.is_late));
            let submitter = match site {
                Site::Blackboard => blackboard_user(&student_name, title_len, &uploads),
                _ => Submitter {
                    name: student_name,
                    id,
                    label: uploads[0].0.label.clone(),
                    ..Submitter::default()
                },
            };
            self.add_student(site, submitter, uploads)?;
        }
        Ok(())
    }

    fn add_student(&mut self, site: Site, submitter: Submitter, uploads: Vec<Upload>) -> Result<()> {
        let (mut code, mut content, has_choice) = (Vec::new(), Content::NoCode, uploads.len() > 1);
        let mut details = uploads.last().map(describe).unwrap_or_default();
        for (parsed, item) in uploads {
            let upload_content = match self.unpack_failure(&item.path) {
                Some(_) => Content::Code,
                None => content::classify_upload(&item.path, &parsed.original_name, has_choice),
            };
            content = content.max(upload_content);
            match upload_content {
                Content::Code | Content::TooDeep => code.push((parsed, item)),
                Content::NoCode | Content::Pointer => self.skip(&item.name, "it contains no code"),
            }
        }
        let (superseded, remark) = remove_superseded(&mut code);
        superseded.iter().for_each(|(_, item)| self.skip(&item.name, SUPERSEDED));
        details = code.last().map_or(details, describe);
        details.earlier_times = superseded.iter().filter_map(|(parsed, _)| parsed.time).collect();
        let position = code.last().map(|(parsed, _)| parsed.upload_order).filter(|position| *position > 0);
        let name = match (site, &code[..], position) {
            (Site::Canvas, [(_, item)], _) => item.name.clone(),
            (Site::Brightspace, [.., (parsed, item)], _) => platform_prefix(parsed, item).to_owned(),
            (Site::Blackboard, _, time) => format!("{}_attempt_{}", submitter.login, time.unwrap_or(0)),
            (_, _, Some(attachment)) => format!("{}_{}_{attachment}", submitter.name, submitter.id),
            (_, _, None) => format!("{}_{}", submitter.name, submitter.id),
        };
        let mut error = code.iter().find_map(|(_, item)| self.unpack_failure(&item.path));
        let path = match &code[..] {
            [] => None,
            [(parsed, item)] if !names::is_source(&parsed.original_name) => Some(item.path.clone()),
            _ => {
                let folder = self.temporary_folder()?;
                error = error.or(copy_uploads(&code, &folder).err().map(|error| format!("{error:#}")));
                Some(folder)
            }
        };
        let position = position.filter(|_| site != Site::Brightspace);
        let origin = Origin { platform: site.platform(), position, submitters: vec![submitter] };
        self.add(Submission { name, path, error, remark, origin }, content, details);
        Ok(())
    }
}

/// Returns the part of an upload's name that the platform has added.
fn platform_prefix<'a>(parsed: &ParsedName, item: &'a Item) -> &'a str {
    item.name.strip_suffix(&parsed.original_name).unwrap_or(&item.name).trim_end_matches([' ', '-'])
}

fn describe((parsed, item): &Upload) -> Details {
    let (prefix, is_folder) = (platform_prefix(parsed, item), parsed.original_name.is_empty());
    let path = match parsed.site {
        Site::Moodle | Site::Brightspace if is_folder => Some(format!("{prefix}/feedback.html")),
        Site::Moodle => {
            Some(format!("{}_{}_assignsubmission_file_feedback.html", parsed.submitter, parsed.id))
        }
        Site::Brightspace => Some(format!("{prefix} - feedback.html")),
        // Canvas shows the feedback under the name of the student's file, so an archive must stay one.
        Site::Canvas if parsed.original_name.to_lowercase().ends_with(".zip") => {
            Some(format!("{prefix}feedback.zip"))
        }
        Site::Canvas => (parsed.upload_order > 0).then(|| format!("{prefix}feedback.html")),
        Site::Blackboard => None,
    };
    let is_late = (parsed.site == Site::Canvas).then_some(parsed.is_late);
    Details {
        time: parsed.time,
        is_late,
        feedback: path.map(|path| (parsed.site, path)),
        ..Details::default()
    }
}

/// Keeps only the student's latest attempt in `code`, which lists the uploads with code from oldest to
/// newest. Returns the other uploads, and a remark if the student may have meant one of them to be used too.
fn remove_superseded(code: &mut Vec<Upload>) -> (Vec<Upload>, String) {
    // The files of one attempt share a position, except in Canvas, whose download has only one attempt.
    let attempt =
        |(parsed, _): &Upload| (parsed.is_late, (parsed.site != Site::Canvas).then_some(parsed.upload_order));
    let latest = code.last().map(attempt);
    let mut removed: Vec<Upload> = code.extract_if(.., |upload| Some(attempt(upload)) != latest).collect();
    let loose_file_names = |uploads: &[Upload]| -> Option<BTreeSet<String>> {
        let files: Option<Vec<_>> = uploads.iter().map(|(parsed, item)| loose_files(parsed, item)).collect();
        Some(files?.into_iter().flatten().collect())
    };
    let is_partial = |new| loose_file_names(&removed).is_none_or(|old| !old.is_subset(&new));
    let mut remark = String::new();
    if !removed.is_empty() && loose_file_names(code).is_some_and(is_partial) {
        remark =
            "the latest attempt has only some source files, and earlier attempts were not used".to_owned();
    }
    while let Some(old) =
        (0..code.len()).find(|n| code[n + 1..].iter().any(|new| is_version_of(&code[*n], new)))
    {
        remark =
            format!("{} was not used, because the submission has a later version of it", code[old].1.name);
        removed.push(code.remove(old));
    }
    (removed, remark)
}

/// Returns the names of the source files that an upload consists of, or `None` if it has an archive or a
/// folder.
fn loose_files(parsed: &ParsedName, item: &Item) -> Option<Vec<String>> {
    if !item.path.is_dir() {
        return names::is_rust(&parsed.original_name)
            .then(|| vec![names::without_upload_number(&parsed.original_name)]);
    }
    let mut items = super::layout::list(&item.path, &[]).ok()?;
    items.retain(|item| {
        item.path.is_dir() || content::classify_upload(&item.path, &item.name, false) == Content::Code
    });
    items.into_iter().map(|item| names::is_rust(&item.name).then_some(item.name)).collect()
}

/// Returns whether Canvas has numbered the upload `new` because it is a later version of `old`. Two source
/// files of one name, such as `mod.rs`, may instead come from different folders.
fn is_version_of(old: &Upload, new: &Upload) -> bool {
    let name = |(parsed, _): &Upload| names::without_upload_number(&parsed.original_name);
    let is_similar = || {
        let [old, new] = [old, new].map(|(_, item)| std::fs::read(&item.path).unwrap_or_default());
        let (old, new) = (distinct_lines(&old), distinct_lines(&new));
        old.intersection(&new).count() * 2 >= old.len().min(new.len())
    };
    old.0.site == Site::Canvas
        && name(old) == name(new)
        && (!names::is_rust(&old.0.original_name) || is_similar())
}

/// Copies `uploads` into `folder` under their original names.
fn copy_uploads(uploads: &[Upload], folder: &Path) -> Result<()> {
    for (n, (parsed, item)) in uploads.iter().enumerate() {
        let mut file = folder.join(names::without_upload_number(&parsed.original_name));
        if file.exists() {
            std::fs::create_dir(folder.join(n.to_string()))?;
            file = folder.join(n.to_string()).join(names::without_upload_number(&parsed.original_name));
        }
        std::fs::copy(&item.path, file).with_context(|| format!("cannot copy {}", item.name))?;
    }
    Ok(())
}

/// Returns the length of the prefix that all file names in a Blackboard download share: the assignment's
/// title and the underscore after it.
fn title_prefix_len(heads: &[&str]) -> Option<usize> {
    let first = heads.first()?;
    let mut prefix_ends = first.rmatch_indices('_').map(|(offset, _)| offset + 1);
    prefix_ends.find(|end| heads.iter().all(|head| head.starts_with(&first[..*end])))
}

/// Identifies the submitter from `head`, the `Assignment_username` prefix of a Blackboard file name.
///
/// Both the title and the username may contain underscores, so the username is taken from Blackboard's
/// submission receipt if `uploads` has one. Otherwise it starts after the first `title_len` bytes of `head`,
/// or after the last underscore if the title's length is unknown.
fn blackboard_user(head: &str, title_len: Option<usize>, uploads: &[Upload]) -> Submitter {
    let mut receipts = uploads.iter().filter(|(parsed, _)| parsed.original_name.is_empty());
    let receipt =
        receipts.find_map(|(_, item)| read_receipt(&item.path).filter(|(_, user)| head.ends_with(user)));
    let start = title_len.or(head.rfind('_').map(|offset| offset + 1)).unwrap_or(0);
    let (name, login) = receipt.unwrap_or_else(|| (String::new(), head[start..].to_owned()));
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
