//! Checks that the Markdown pages work without a build: on GitHub, in an editor, and pasted into a shell.

use pulldown_cmark::{CodeBlockKind, Event, Options, Parser, Tag};

use crate::tree::{Tree, assert_no_problems};

/// Tests that each page renders as it would without its HTML comments. A comment at the start of a line ends a
/// paragraph, list or table, and turns the rest of the line into raw HTML.
#[test]
fn comments_do_not_change_how_a_page_renders() {
    assert_no_problems(Tree::read().markdown().filter_map(|file| {
        let (actual, expected) = (rendered(&file.text), rendered(&without_comments(&file.text)));
        let common_length =
            actual.iter().zip(&expected).take_while(|(actual, expected)| actual == expected).count();
        let before = actual[common_length.saturating_sub(8)..common_length].join(" ");
        (actual != expected).then(|| {
            format!("{}: a comment breaks the text after \"{before}\": put it after a word", file.path)
        })
    }));
}

/// Returns the words and the structure that a reader of `markdown` sees.
fn rendered(markdown: &str) -> Vec<String> {
    let events = Parser::new_ext(markdown, Options::ENABLE_TABLES).map(|event| match event {
        Event::Start(Tag::HtmlBlock) => " ".to_owned(),
        Event::Start(tag) => format!(" {:?} ", tag.to_end()),
        Event::Html(html) | Event::InlineHtml(html) => html.into_string(),
        Event::Text(text) | Event::Code(text) => text.replace('<', "&lt;"),
        _ => " ".to_owned(),
    });
    without_comments(&String::from_iter(events)).split_whitespace().map(str::to_owned).collect()
}

/// Removes the HTML comments outside code spans, and the lines that have nothing else.
fn without_comments(text: &str) -> String {
    let mut segments = text.split("<!--");
    let mut kept = segments.next().unwrap_or_default().to_owned();
    for segment in segments {
        match segment.split_once("-->").filter(|_| !kept.ends_with('`') || is_outside_code(&kept)) {
            Some((_, rest)) if kept.ends_with('\n') => kept += rest.strip_prefix('\n').unwrap_or(rest),
            Some((_, rest)) => kept += rest,
            None => kept.extend(["<!--", segment]),
        }
    }
    kept
}

/// Returns whether the last paragraph of `text` has closed all of its code spans.
fn is_outside_code(text: &str) -> bool {
    text.rsplit("\n\n").next().unwrap_or_default().matches('`').count().is_multiple_of(2)
}

/// An interactive zsh, which is the shell of a Mac, passes `#` and the words after it to the command.
#[test]
fn documented_shell_commands_have_no_comments() {
    let mut problems = Vec::new();
    for file in Tree::read().markdown() {
        for (event, range) in Parser::new(&file.text).into_offset_iter() {
            let Event::Start(Tag::CodeBlock(kind)) = event else { continue };
            let is_command = |line: &&str| {
                matches!(&kind, CodeBlockKind::Fenced(language) if ["sh", "bash"].contains(&&**language))
                    || ["$ ", "cargo ", "make ", "tinykv-ctl "].iter().any(|start| line.starts_with(start))
            };
            let block = file.text[range].replace("\\\n", "");
            let commands = block.lines().map(str::trim).filter(is_command);
            for command in commands.filter(|command| command.starts_with('#') || command.contains(" #")) {
                problems.push(format!("{}: move the comment out of `{command}`", file.path));
            }
        }
    }
    assert_no_problems(problems.into_iter());
}

/// Outside the built book, a figure cannot follow the page's colours, and its text is black.
#[test]
fn every_figure_has_a_background() {
    let tree = Tree::read();
    let figures = tree.files.iter().filter(|file| file.path.ends_with(".svg"));
    assert_no_problems(figures.filter(|file| !file.text.contains("<rect class=\"background\"")).map(
        |file| {
            format!(
                "{} is unreadable on a dark page: copy the `background` rectangle of another figure",
                file.path
            )
        },
    ));
}
