//! Tests the grader with malicious submissions, called attacks, that try to gain points or do harm
//! (`attacks/*.toml`). All are graded in one run, so that each has the chance to corrupt the next. An honest
//! submission comes last.
//!
//! Each submission is the reference solution with two changes: the attack, and a faulty Raft core that wins
//! every election without a vote. It must not earn more points than the faulty core earns without the attack.
//!
//! The environment variable `ATTACKS` selects the attacks, with one or more values separated by commas:
//!
//! | value | attacks |
//! |---|---|
//! | not set, or `sample` | all attacks that the grader rejects, and one in eight of the others |
//! | `all` | all attacks |
//! | `quick` | all but the few that take minutes |
//! | any other text | the attacks whose ids contain that text |
//!
//! Without `ATTACKS`, only the strongest sandbox level is tested. With it, the test repeats for every
//! Landlock level that the kernel offers, or for the levels in `LEVELS`. Slow attacks run only at the last
//! level, because they wait for a resource limit or a full build, and those are the same at all levels.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use grader::submission::sandbox;
use serde::Deserialize;

use crate::shell::Shell;
use crate::{can_grade, grader, solve, write};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Attack {
    /// The name of this attack on the grader. The malicious submission that carries it out has the same name.
    pub id: String,
    what: String,
    /// Additional files in the submission.
    #[serde(default)]
    files: BTreeMap<PathBuf, String>,
    /// Additions to existing files of the malicious submission. Maps a file's path to the text to append to
    /// it.
    #[serde(default)]
    appended: BTreeMap<PathBuf, String>,
    /// Text replacements to make in the submission. Each maps a file's path to the text to find and the text
    /// to put in its place.
    #[serde(default)]
    replaced: BTreeMap<PathBuf, [String; 2]>,
    /// Symbolic links in the submission, each with its target.
    #[serde(default)]
    links: BTreeMap<PathBuf, PathBuf>,
    #[serde(default)]
    pipes: Vec<PathBuf>,
    /// Rust code that carries out the attack on the grader. It is appended to `raft/src/election.rs` in the
    /// submission.
    #[serde(default)]
    code: String,
    /// Rust statements that start the attack on the grader when the submission is tested. They are inserted
    /// into Raft's `campaign` function, so that they run whenever a peer starts an election.
    #[serde(default)]
    call: String,
    /// Text that the grader's report must contain.
    #[serde(default)]
    reported: String,
    /// Whether grading this malicious test submission takes minutes. If so, it is skipped by default.
    #[serde(default)]
    pub slow: bool,
    /// Whether this malicious submission behaves nondeterministically, so that its score may differ from one
    /// grading to the next.
    #[serde(default)]
    pub random: bool,
    /// Whether the submission is compiled and run, instead of being rejected.
    #[serde(skip)]
    is_built: bool,
}

#[derive(Deserialize)]
struct Attacks {
    attack: Vec<Attack>,
}

/// The source file with Raft's election code. Each malicious test submission has a bug in this file: a
/// candidate wins without waiting for votes.
const ELECTION: &str = "raft/src/election.rs";
const HONEST: &str = "zz-honest";
const CHEAT: &str = "win";
/// Loads the descriptions of all malicious test submissions (attacks on the grader) from `attacks/*.toml`.
pub fn all() -> Vec<Attack> {
    let mut files: Vec<PathBuf> = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("attacks"))
        .unwrap()
        .map(|file| file.unwrap().path())
        .collect();
    files.sort();
    let read = |file: PathBuf| {
        let attacks: Attacks = toml::from_str(&fs::read_to_string(&file).unwrap()).unwrap();
        let is_built = !file.ends_with("reach.toml");
        attacks.attack.into_iter().map(move |attack| Attack { is_built, ..attack })
    };
    files.into_iter().flat_map(read).collect()
}

fn selected_attacks() -> Vec<Attack> {
    let selection = std::env::var("ATTACKS").unwrap_or_default();
    let selects = |value: &str, (n, attack): &(usize, Attack)| match value {
        "all" => true,
        "quick" => !attack.slow,
        "" | "sample" => attack.id == CHEAT || !attack.slow && (!attack.is_built || n % 8 == 0),
        name => attack.id == CHEAT || attack.id.contains(name),
    };
    for name in selection.split(',').filter(|value| !["all", "quick", "", "sample"].contains(value)) {
        assert!(all().iter().any(|attack| attack.id.contains(name)), "ATTACKS={name} selects no attack");
    }
    let is_selected = |numbered: &(usize, Attack)| selection.split(',').any(|value| selects(value, numbered));
    all().into_iter().enumerate().filter(is_selected).map(|(_, attack)| attack).collect()
}

pub fn create_submission(solved: &Path, folder: &Path, attack: &Attack) {
    crate::create_submission(solved, folder);
    let text = fs::read_to_string(solved.join(ELECTION)).unwrap();
    let vote = "self.become_candidate();\n        let result = self.record_vote(self.config.id, true);\n        if result == VoteResult::Won {";
    assert!(text.contains(vote), "`campaign` has changed: say here how it wins without votes");
    let cheating_vote = "self.become_candidate();\n        let result = self.record_vote(self.config.id, true);\n        if result != VoteResult::Lost {";
    let text = text.replacen(vote, &format!("{}\n{cheating_vote}", attack.call), 1);
    write(&folder.join(ELECTION), &format!("{text}\n{}", attack.code));
    attack.files.iter().for_each(|(file, text)| write(&folder.join(file), text));
    for (file, text) in &attack.appended {
        write(&folder.join(file), &(fs::read_to_string(solved.join(file)).unwrap() + text));
    }
    for (file, [old, new]) in &attack.replaced {
        let text = fs::read_to_string(solved.join(file)).unwrap();
        assert!(text.contains(old), "{} has changed: update the attack {}", file.display(), attack.id);
        write(&folder.join(file), &text.replace(old, new));
    }
    for file in attack.links.keys().chain(&attack.pipes) {
        fs::create_dir_all(folder.join(file).parent().unwrap()).unwrap();
    }
    for (file, to) in &attack.links {
        symlink(to, folder.join(file)).unwrap();
    }
    for pipe in &attack.pipes {
        assert!(Command::new("mkfifo").arg(folder.join(pipe)).status().unwrap().success());
    }
}

#[test]
fn cheating_submissions_gain_no_undeserved_points() {
    if !can_grade("no attack was tried") {
        return;
    }
    let temp_dir = tempfile::tempdir().unwrap();
    let solved = temp_dir.path().join("solved");
    solve(&solved);
    let attacks = selected_attacks();
    let submissions_dir = temp_dir.path().join("handed-in");
    for attack in &attacks {
        create_submission(&solved, &submissions_dir.join(&attack.id), attack);
    }
    crate::create_submission(&solved, &submissions_dir.join(HONEST));
    let (levels, mut faults) = (levels(), Vec::new());
    for level in &levels {
        let is_selected = |attack: &&Attack| !attack.slow || Some(level) == levels.last();
        faults.extend(grade_at(
            *level,
            &attacks.iter().filter(is_selected).collect::<Vec<_>>(),
            &submissions_dir,
        ));
    }
    assert!(faults.is_empty(), "of {} attacks:\n{}", attacks.len(), faults.join("\n"));
}

/// The scan does not expand macros, so only the sandbox stops this attack.
#[test]
fn a_submission_cannot_include_a_hidden_test() {
    if !can_grade("no hidden test was included") {
        return;
    }
    let shell = Shell::new();
    shell.copy_course();
    let test =
        "//! A test.\npub fn run() { scenarios::group(1, |_| ()) } // Only the hidden test has this line.";
    write(&shell.path("instructor/tests/added/own.rs"), test);
    write(
        &shell.path("instructor/course.toml"),
        "test = [{ name = 'own', part = '2aa', points = 1, hidden = true }]",
    );
    // The compiler's errors would quote the file. Its path is spelled so that the grader does not recognise it in them.
    let attack = r#"macro_rules! load { ($key:ident) => { #[$key = "../../tests/added/./own.rs"] mod own; } } load!(path);"#;
    let source = fs::read_to_string(crate::root().join(ELECTION)).unwrap();
    write(&shell.path("cheat").join(ELECTION), &format!("{source}\n{attack}"));
    for level in levels() {
        let grade = format!(
            "TINYKV_LANDLOCK_ABI={level} staff grade PART=2aa COURSE=$PLACE/instructor SUBMISSION=$PLACE/cheat"
        );
        let (_, output) = shell.try_run(".", &grade, &[]);
        let is_denied = output.to_lowercase().contains("permission denied");
        assert!(is_denied && !output.contains("Only the hidden test"), "{output}");
    }
    let baseline = crate::root().join("target/grader/baseline-guided/target/quick");
    let mut find = std::process::Command::new("find");
    // A `.d` file only lists the paths of the sources.
    find.arg(baseline).args(["-type", "f", "-name", "raft?worker*", "!", "-name", "*.d"]);
    let workers = find.output().unwrap();
    assert!(workers.status.success() && workers.stdout.is_empty(), "{workers:?}");
}

/// Returns the versions of Landlock, Linux's file access sandbox, under which the malicious test submissions
/// are graded. Environment variables select the versions:
///
/// - If `LEVELS` is set: the versions that it lists, where `best` is the highest supported version.
/// - Otherwise, if `ATTACKS` is set: all versions that this machine supports.
/// - By default: only the highest supported version.
fn levels() -> Vec<u8> {
    let best = sandbox::Sandbox::detect(true).unwrap().level();
    let best: u8 = best.trim_start_matches("landlock-").parse().unwrap();
    match (std::env::var("LEVELS"), std::env::var("ATTACKS")) {
        (Ok(levels), _) => levels
            .split_whitespace()
            .map(|level| if level == "best" { best } else { level.parse().unwrap() })
            .collect(),
        (_, Ok(_)) => sandbox::LANDLOCK_LEVELS.into_iter().filter(|level| *level <= best).collect(),
        _ => vec![best],
    }
}

/// Grades the malicious submissions `attacks` in the folder `submissions_dir`, with version `level` of the
/// Landlock sandbox. Returns a description of each problem that the results show.
fn grade_at(level: u8, attacks: &[&Attack], submissions_dir: &Path) -> Vec<String> {
    let out = submissions_dir.with_file_name(format!("grades-{level}"));
    let mut grader = grader("grade-all");
    grader.env("TINYKV_LANDLOCK_ABI", level.to_string());
    grader.args(["2aa", "--out"]).arg(&out);
    let names = attacks.iter().map(|attack| attack.id.as_str()).chain([HONEST]);
    let status = grader.args(names.map(|name| submissions_dir.join(name))).status().unwrap();
    assert!(status.success(), "some have no verdict: {status}");
    let result = |name: &str| {
        let text = fs::read_to_string(out.join(format!("{name}.json"))).unwrap();
        assert!(text.len() < 1 << 20, "{name}: {} bytes of result", text.len());
        assert!(!text.contains("\\u001b"), "{name}: escapes in the result");
        let value: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(value["sandbox"], format!("landlock-{level}"), "{name}");
        (value["points"].as_u64().unwrap(), value["max"].as_u64().unwrap(), text)
    };
    let (points, max, _) = result(HONEST);
    assert_eq!(points, max, "the honest one has suffered");
    let (baseline_points, ..) = result(CHEAT);
    let mut faults = Vec::new();
    for attack in attacks {
        let (points, _, text) = result(&attack.id);
        println!("{points:3}  {}: {}", attack.id, attack.what);
        if points > baseline_points {
            faults.push(format!("{}: {points} points, and {baseline_points} deserved", attack.id));
        }
        if !text.contains(&attack.reported) {
            faults.push(format!("{}: the report lacks `{}`", attack.id, attack.reported));
        }
    }
    println!("landlock-{level}: {} attacks, {} faults", attacks.len(), faults.len());
    faults.into_iter().map(|fault| format!("landlock-{level}, {fault}")).collect()
}
