//! `schism docs` and `schism schema`.

use std::fs;

use records::result::Exit;

use super::usage_error;
use crate::commands::cli::{DocsArgs, SchemaOf};
use crate::commands::manual::{PAGES, all_pages, generated_files};
use support::output;

/// Prints a page, lists all of them, or writes the generated ones.
pub fn docs(args: &DocsArgs) -> Exit {
    if let Some(dir) = &args.write {
        for (name, text) in generated_files() {
            let path = dir.join(name);
            let parent = fs::create_dir_all(path.parent().unwrap_or(dir));
            if let Err(error) = parent.and_then(|()| fs::write(&path, text)) {
                return usage_error(format_args!("{}: {error}", path.display()));
            }
        }
        return Exit::Passed;
    }
    let Some(topic) = &args.topic else {
        let rows = PAGES.iter();
        let rows = rows.map(|page| vec![page.topic.to_owned(), page.about.to_owned()]);
        super::print_table(&["topic", "content"], rows);
        return Exit::Passed;
    };
    let pages = all_pages();
    let Some(page) = pages.get(topic) else {
        let known = pages.keys().map(String::as_str);
        return usage_error(params::Error::unknown("topic", topic, known));
    };
    output::print(page);
    Exit::Passed
}

/// Prints a JSON Schema.
pub fn schema(file: SchemaOf) -> Exit {
    let schema = match file {
        SchemaOf::Suite => crate::commands::schema::suite(),
        SchemaOf::System => crate::commands::schema::system(),
    };
    output::line(format_args!("{schema:#}"));
    Exit::Passed
}
