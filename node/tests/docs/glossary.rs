//! A page sets a term in italics where it introduces it. The glossary must have each such term in bold.

use crate::{markdown::Document, workspace};
use pulldown_cmark::{Event, Parser, Tag, TagEnd};
use std::fs;

const GLOSSARY: &str = "docs/reference/GLOSSARY.md";

/// The text of each span of this style, in lower case.
fn spans(text: &str, style: &Tag<'_>) -> Vec<String> {
    let end: TagEnd = style.to_end();
    let mut spans = Vec::new();
    let mut open: Option<String> = None;
    for event in Parser::new(text) {
        match event {
            Event::Start(tag) if tag.to_end() == end => open = Some(String::new()),
            Event::End(tag) if tag == end => spans.extend(open.take()),
            Event::Text(words) | Event::Code(words) => {
                open.iter_mut().for_each(|span| span.push_str(&words.to_lowercase()));
            }
            Event::SoftBreak => open.iter_mut().for_each(|span| span.push(' ')),
            _ => {}
        }
    }
    spans
}

/// The italic terms of a page that the glossary lacks. A page may add "s" or "es" to a term.
fn missing(page: &str, glossary: &str) -> Vec<String> {
    let terms = spans(glossary, &Tag::Strong);
    let mut italics = spans(page, &Tag::Emphasis);
    italics.retain(|italic| {
        let mut endings = terms.iter().filter_map(|term| italic.strip_prefix(term.as_str()));
        !endings.any(|ending| ["", "s", "es"].contains(&ending))
    });
    italics
}

#[test]
fn each_italic_term_is_in_the_glossary() {
    let workspace = workspace();
    let read = |name: &str| fs::read_to_string(workspace.join(name)).unwrap();
    let glossary = read(GLOSSARY);
    let mut faults = Vec::new();
    for document in Document::all(&workspace) {
        for term in missing(&read(&document.name), &glossary) {
            faults.push(format!("{}: *{term}* is not in {GLOSSARY}", document.name));
        }
    }
    assert!(faults.is_empty(), "\n{}\n", faults.join("\n"));
}

#[test]
fn a_term_that_the_glossary_lacks_is_found() {
    let glossary = "| **pass** | not a round |\n| **hot copy** | |\n";
    let page = "*Passes*, a *hot\ncopy*, a *round*, a *passport*, **bold** and `*code*`";
    assert_eq!(missing(page, glossary), ["round", "passport"]);
}
