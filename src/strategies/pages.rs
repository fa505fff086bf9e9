//! What the pages of all strategies share.

use std::path::Path;
use std::{fs, io};

use anyhow::anyhow;
use records::results::write_whole;
use report::published::ABOUT;
use report::published::document::{Block, Document, line};
use serde::Deserialize;

/// The HTML page and the Markdown page.
pub const PAGES: [&str; 2] = ["index.html", "summary.md"];
/// Ends every page, so that `schism verify` knows whether to expect its own wording.
pub const WRITTEN_BY: &str = concat!("Written by schism ", env!("CARGO_PKG_VERSION"), ".");

/// The author's text for a published page: the `about.toml` in its directory.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct About {
    title: String,
    author: String,
    /// The first paragraph opens the page, and the others follow its table.
    summary: Vec<String>,
    doubts: Vec<String>,
    untested: Vec<String>,
}

impl About {
    /// It is empty if `dir` has no such file.
    pub fn read(dir: &Path) -> anyhow::Result<About> {
        let path = dir.join(ABOUT);
        if !path.is_file() {
            return Ok(About::default());
        }
        let parse = || anyhow::Ok(toml::from_str(&fs::read_to_string(&path)?)?);
        parse().map_err(|error| anyhow!("{}: {error}", path.display()))
    }

    pub fn add_to(&self, document: &mut Document) {
        if !self.title.is_empty() {
            let subject = std::mem::replace(&mut document.subject, self.title.clone());
            document.about = format!("({subject})");
        }
        let mut opening = Vec::from_iter(self.summary.iter().map(|text| Block::Text(line(text))));
        let mut background = opening.split_off(opening.len().min(1));
        if !background.is_empty() {
            background.insert(0, Block::Section("The author's notes".to_owned()));
        }
        let mut blocks = document.blocks.iter();
        let first_section = blocks.position(|block| matches!(block, Block::Section(_)));
        let below_table = first_section.unwrap_or(document.blocks.len());
        document.blocks.splice(below_table..below_table, background);
        if !self.author.is_empty() {
            opening.insert(0, Block::Text(line(format!("By {}", self.author))));
        }
        document.blocks.splice(..0, opening);
        for (title, items) in [
            ("The author's doubts", &self.doubts),
            ("What the author did not test", &self.untested),
        ] {
            if !items.is_empty() {
                document.blocks.push(Block::Section(title.to_owned()));
                document
                    .blocks
                    .push(Block::List(items.iter().map(line).collect()));
            }
        }
    }
}

/// Writes the HTML page and the Markdown page.
pub fn write_pages(dir: &Path, pages: [String; 2]) -> io::Result<()> {
    for (name, page) in PAGES.iter().zip(pages) {
        write_whole(&dir.join(name), page.as_bytes()).map_err(io::Error::other)?;
    }
    Ok(())
}
