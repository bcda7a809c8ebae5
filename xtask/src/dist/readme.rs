//! Reads the commands of the README's examples, so that the tests run what users read.

use anyhow::{Context, Result};

use crate::files::read;

/// Returns the commands of the README's first example that contains a text.
///
/// # Errors
///
/// When no example contains it.
pub(super) fn commands(text: &str) -> Result<Vec<String>> {
    let readme = read("README.md")?;
    commands_in(&readme, text)
}

fn commands_in(readme: &str, text: &str) -> Result<Vec<String>> {
    let blocks = readme.split("```console\n").skip(1);
    let mut examples = blocks.filter_map(|rest| rest.split("```").next());
    let example = examples.find(|example| example.contains(text));
    let example = example.with_context(|| format!("the README has no example with `{text}`"))?;
    let commands = example.lines().filter_map(|line| line.strip_prefix("$ "));
    Ok(commands.map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_example_is_reduced_to_its_commands() {
        let readme = "# Name\n```console\n$ tar -xf x.tar\noutput\n$ ./x demo   # it runs\n```\n```console\n$ y\n```\n";
        assert_eq!(commands_in(readme, "tar ").unwrap(), ["tar -xf x.tar", "./x demo   # it runs"]);
        assert_eq!(commands_in(readme, "$ y").unwrap(), ["y"]);
        assert!(commands_in(readme, "apt install").is_err());
    }
}
