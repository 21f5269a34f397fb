//! Makes a table of the files in `console/`, which `src/web/files.rs` includes.

use std::error::Error;
use std::fmt::Write;
use std::hash::{DefaultHasher, Hasher};
use std::path::PathBuf;
use std::{env, fs};

const TYPES: [(&str, &str); 4] = [
    ("html", "text/html; charset=utf-8"),
    ("js", "text/javascript; charset=utf-8"),
    ("css", "text/css; charset=utf-8"),
    ("svg", "image/svg+xml"),
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=console");
    let entries = fs::read_dir("console")?.collect::<Result<Vec<_>, _>>()?;
    let mut names: Vec<_> = entries.iter().flat_map(|it| it.file_name().into_string()).collect();
    // Builds are reproducible, and leave out the hidden files of editors.
    names.sort();
    names.retain(|name| !name.starts_with('.'));
    let mut table = String::from("&[\n");
    for name in names {
        let extension = name.rsplit('.').next();
        let Some((_, content_type)) = TYPES.iter().find(|(it, _)| Some(*it) == extension) else {
            continue;
        };
        let (path, mut hasher) = (format!("/console/{name}"), DefaultHasher::new());
        hasher.write(&fs::read(&path[1..])?);
        writeln!(
            table,
            "File {{ name: {name:?}, content_type: {content_type:?}, version: {}, \
             content: include_bytes!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {path:?})) }},",
            hasher.finish()
        )?;
    }
    let file = PathBuf::from(env::var("OUT_DIR")?).join("console.rs");
    println!("cargo::rustc-env=CONSOLE_FILES={}", file.display());
    Ok(fs::write(file, table + "]\n")?)
}
