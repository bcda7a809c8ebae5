//! Builds the manual as a website with mdBook, and checks links with lychee.
//!
//! Pages link to files all over the repository, but mdBook only reads one directory. So the site is
//! built from a copy of everything that can be reached from `docs/SUMMARY.md`, at the same paths.

pub(crate) mod reference;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, anyhow};

use crate::cargo::workspace;
use crate::console::say;
use crate::files::{copy, create_empty, read, write};
use crate::process::{execute, output};
use crate::tools::conda_program;

/// The directories that `book.toml` names.
const SOURCES: &str = "target/book-sources";
const SITE: &str = "target/book";

/// Builds the site.
pub(crate) fn build() -> Result<()> {
    let sources = workspace().join(SOURCES);
    create_empty(&sources)?;
    let contents = Path::new("docs/SUMMARY.md");
    let mut summary = read(contents)?.replace("](", "](docs/").replace("docs/../", "");
    summary += "- [Source directories]()\n";
    for path in copy_reachable(linked_from(contents)?, &sources)? {
        // mdBook only renders the pages that the summary lists.
        if is_markdown(&path) && !summary.contains(&format!("({})", path.display())) {
            let path = path.to_string_lossy();
            summary += &format!("  - [{}]({path})\n", path.trim_end_matches("/README.md"));
        }
    }
    write(&sources.join("SUMMARY.md"), &summary)?;
    execute(Command::new(conda_program("mdbook", "0.5.2")?).arg("build").arg(workspace()))?;
    say(format!("open {SITE}/index.html in a browser"));
    Ok(())
}

/// Checks the links and anchors in all Markdown files and in the site, except for external URLs.
pub(crate) fn check_links() -> Result<()> {
    let program = conda_program("lychee", "0.23.0")?;
    let check = |pages: &[PathBuf], options: &[&str]| {
        let mut lychee = Command::new(&program);
        lychee.args(["--offline", "--include-fragments", "--no-progress"]).current_dir(workspace());
        execute(lychee.args(options).args(pages)).map_err(|_| anyhow!("lychee failed: see above"))
    };
    let pages: Vec<PathBuf> = files_in(Path::new("."))?.filter(|it| is_markdown(it)).collect();
    check(&pages, &[])?;
    build()?;
    let rendered =
        pages.iter().map(|page| workspace().join(SITE).join(page).with_extension("html"));
    check(&rendered.filter(|page| page.exists()).collect::<Vec<_>>(), &["--index-files=index.html"])
}

/// Copies files and everything they link to, and returns all paths. A directory becomes a list of
/// its files.
fn copy_reachable(mut waiting: Vec<PathBuf>, to: &Path) -> Result<BTreeSet<PathBuf>> {
    let mut copied = BTreeSet::new();
    while let Some(path) = waiting.pop() {
        if !copied.insert(path.clone()) {
            continue;
        }
        if workspace().join(&path).is_dir() {
            let mut list = format!("<!doctype html>\n<h1>{}</h1>\n", path.display());
            for file in files_in(&path)? {
                waiting.push(path.join(&file));
                let url = if is_markdown(&file) { &file.with_extension("html") } else { &file };
                list += &format!("<a href=\"{}\">{}</a><br>\n", url.display(), file.display());
            }
            write(&to.join(&path).join("index.html"), &list)?;
            continue;
        }
        copy(&workspace().join(&path), &to.join(&path))?;
        if is_markdown(&path) {
            waiting.extend(linked_from(&path)?);
        }
    }
    Ok(copied)
}

/// Returns the files and directories of the repository that a page links to.
fn linked_from(page: &Path) -> Result<Vec<PathBuf>> {
    let (text, root) = (read(page)?, workspace().canonicalize()?);
    let links =
        ["](", "src=\"", "srcset=\""].into_iter().flat_map(|start| text.split(start).skip(1));
    let paths = links.filter_map(|link| {
        let target = link.split([')', '#', '"']).next().filter(|target| !target.is_empty())?;
        let path = root.join(page).with_file_name(target).canonicalize().ok()?;
        path.strip_prefix(&root).ok().map(Path::to_owned)
    });
    Ok(paths.collect())
}

/// Returns the files below a directory that git does not ignore, sorted and relative to it.
fn files_in(directory: &Path) -> Result<impl Iterator<Item = PathBuf>> {
    let directory = workspace().join(directory);
    let mut git = Command::new("git");
    git.args(["ls-files", "--cached", "--others", "--exclude-standard"]).current_dir(&directory);
    let files: BTreeSet<PathBuf> = output(&mut git)?.lines().map(PathBuf::from).collect();
    Ok(files.into_iter().filter(move |file| directory.join(file).exists()))
}

fn is_markdown(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}
