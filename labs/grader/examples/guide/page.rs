//! Finds the commands and the file names on a Markdown page.
//!
//! A command is a line of an `sh` block, a line after `$ ` in a `console` block, or inline code that starts with a
//! known program. The comment `<!-- not run: REASON -->` excuses the inline code or the block directly before it.
//! A reason that starts with words in backticks excuses only the commands that start with them.
//! A `diff` block is an [`Edit`], which the reader makes before the next command.

use pulldown_cmark::{CodeBlockKind, Event, Options, Parser, Tag, TagEnd};

use crate::edit::Edit;

/// The programs that the test may start. They change nothing outside the reader's folders.
const RUNNABLE: [&str; 5] = ["cargo", "git", "grader", "labs/run", "make"];
/// Other programs that make inline code a command.
const OTHER_PROGRAMS: [&str; 9] =
    ["apt", "brew", "curl", "docker", "juicefs", "lab", "rustup", "tinykv-ctl", "tinykv-server"];
const EXTENSIONS: [&str; 12] =
    ["csv", "html", "json", "key", "md", "py", "rs", "sh", "toml", "xml", "yml", "zip"];

/// A command of the manual.
pub struct Command {
    pub text: String,
    /// Whether the command is in a sentence, where it may only name a make target.
    pub is_in_prose: bool,
    /// The reason that the page gives for not running the command.
    pub not_run: Option<String>,
    /// The change to the source with which the command runs.
    pub edit: Option<Edit>,
}

impl Command {
    /// Returns whether the test may start the command's program.
    pub fn is_runnable(&self) -> bool {
        RUNNABLE.contains(&program(&self.text))
    }

    /// Returns the first target, if this is a command of make that names one.
    pub fn make_target(&self) -> Option<&str> {
        let mut words = self.text.split(' ').filter(|word| !word.contains('=') && !word.starts_with('-'));
        words.next().filter(|program| *program == "make").and(words.next())
    }
}

/// The commands and file names of a page, in its order.
#[derive(Default)]
pub struct Page {
    pub commands: Vec<Command>,
    /// The names in inline code. The book's builder checks links.
    pub files: Vec<String>,
    /// The edit that no command has followed yet.
    unused_edit: Option<Edit>,
}

impl Page {
    /// Parses `markdown`. A table row that starts with `NAME=value` is appended to the command `variables_of`.
    pub fn parse(markdown: &str, variables_of: Option<&str>) -> Page {
        let (mut page, mut open_tags, mut block) = (Page::default(), Vec::new(), String::new());
        // A comment excuses the commands from `first_excusable` on.
        let (mut column, mut first_excusable) = (0, 0);
        for event in Parser::new_ext(markdown, Options::ENABLE_TABLES) {
            match event {
                Event::Start(tag) => open_tags.push(tag),
                Event::End(end) => {
                    column = match end {
                        TagEnd::TableCell => column + 1,
                        TagEnd::TableHead | TagEnd::TableRow => 0,
                        _ => column,
                    };
                    if let Some(Tag::CodeBlock(kind)) = open_tags.pop() {
                        first_excusable = page.commands.len();
                        page.add_block(&kind, &std::mem::take(&mut block));
                    }
                }
                Event::Text(text) if matches!(open_tags.last(), Some(Tag::CodeBlock(_))) => {
                    block.push_str(&text)
                }
                Event::Text(_) => first_excusable = page.commands.len(),
                Event::Code(code) => {
                    first_excusable = page.commands.len();
                    let is_row_head = open_tags.contains(&Tag::TableCell) && column == 0;
                    match variables_of.filter(|_| is_row_head && program(&code).is_empty()) {
                        Some(command) => page.add(&format!("{command} {code}"), false),
                        None if is_command(&code) => page.add(&code, !is_row_head),
                        None if matches!(open_tags.last(), Some(Tag::Link { .. })) => {}
                        None => page.files.extend(is_file_name(&code).then(|| code.into_string())),
                    }
                }
                Event::Html(html) | Event::InlineHtml(html) => {
                    for command in &mut page.commands[first_excusable..] {
                        command.not_run = command.not_run.take().or_else(|| reason(&html, &command.text));
                    }
                }
                _ => {}
            }
        }
        page
    }

    fn add_block(&mut self, kind: &CodeBlockKind<'_>, text: &str) {
        let CodeBlockKind::Fenced(language) = kind else { return };
        let prompt = match &**language {
            "sh" | "bash" => "",
            "console" => "$ ",
            "diff" => return self.unused_edit = Some(Edit::parse(text)),
            _ => return,
        };
        for line in text.replace("\\\n", "").lines().filter_map(|line| line.strip_prefix(prompt)) {
            let command = line.split(" # ").next().unwrap_or(line).trim();
            if !command.is_empty() {
                self.add(command, false);
            }
        }
    }

    fn add(&mut self, text: &str, is_in_prose: bool) {
        let edit = self.unused_edit.take();
        self.commands.push(Command { text: text.to_owned(), is_in_prose, not_run: None, edit });
    }
}

/// Returns the first word of `command` that does not set a variable, or an empty text.
fn program(command: &str) -> &str {
    command.split(' ').find(|word| !word.contains('=')).unwrap_or_default()
}

fn is_command(code: &str) -> bool {
    code == "make"
        || code.contains(' ')
            && RUNNABLE.iter().chain(&OTHER_PROGRAMS).any(|known_program| *known_program == program(code))
}

fn is_file_name(code: &str) -> bool {
    let has_extension = code.rsplit_once('.').is_some_and(|(_, end)| EXTENSIONS.contains(&end));
    let is_hidden = code.strip_prefix('.').is_some_and(|name| name.starts_with(char::is_alphabetic));
    code.chars().all(|c| c.is_ascii_alphanumeric() || "./-_".contains(c))
        && (has_extension || is_hidden || code.contains('/'))
}

/// Returns the reason in a comment `<!-- not run: REASON -->`, unless it is about another command.
fn reason(html: &str, command: &str) -> Option<String> {
    let reason = html.trim().strip_prefix("<!-- not run:")?.strip_suffix("-->")?.trim();
    let named = reason.strip_prefix('`').and_then(|rest| rest.split('`').next());
    let applies = named.is_none_or(|words| format!("{command} ").starts_with(&format!("{words} ")));
    (applies && !reason.is_empty()).then(|| reason.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "\
Run `make
a` or `apt install b`<!-- not run: needs root -->, and `make c`. <!-- not run: too far away -->
See `.ci.yml`, `src/`, [`linked.rs`](x), `self.log` and `cargo: not found`.

| command | effect |
|---|---|
| `X=1 cargo d` | `Y=2` |
| `Z=3` | `make e`<!-- not run: --> |

```console
$ make f \\
G=1   # a comment
make output
$ make j K=1
```
<!-- not run: `make j` is slow -->

```sh
rsync h
rsync i
```
<!-- not run: needs a server -->
";

    #[test]
    fn commands_are_found_in_sentences_tables_and_blocks() {
        let page = Page::parse(PAGE, Some("make z"));
        let (run, excused): (Vec<_>, Vec<_>) =
            page.commands.iter().partition(|command| command.not_run.is_none());
        let texts =
            |commands: Vec<&Command>| Vec::from_iter(commands.iter().map(|command| command.text.clone()));
        assert_eq!(texts(run), ["make a", "make c", "X=1 cargo d", "make z Z=3", "make e", "make f G=1"]);
        assert_eq!(texts(excused), ["apt install b", "make j K=1", "rsync h", "rsync i"]);
        assert_eq!(page.files, [".ci.yml", "src/"]);
    }

    #[test]
    fn an_edit_belongs_to_the_next_command_only() {
        let page = Page::parse("`make a`\n\n```diff\n--- f.rs\n-x\n```\n\n`make b`, `make c`\n", None);
        assert_eq!(
            Vec::from_iter(page.commands.iter().map(|command| command.edit.is_some())),
            [false, true, false]
        );
    }

    #[test]
    fn the_manual_names_the_command_that_installs_rust_analyzer() {
        let page = Page::parse(include_str!("../../../../docs/src/commands.md"), None);
        let install = "rustup component add rust-analyzer rust-src";
        assert!(page.commands.iter().any(|command| command.text == install));
        // Listed there, the component would stop every build on a machine that cannot download it.
        assert!(!include_str!("../../../../rust-toolchain.toml").contains("rust-analyzer"));
    }
}
