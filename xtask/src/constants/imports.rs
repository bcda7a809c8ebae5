//! Finds the names that TypeScript files import from the generated modules.
//!
//! It relies on the form that prettier gives to `import` and `export` declarations. If it misses a
//! name, TypeScript's compiler reports that import.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};

/// The imported names.
#[derive(Debug, Default)]
pub(super) struct Imports {
    /// A key is a module's path below `constants`, such as `core/uplink`.
    pub(super) by_module: BTreeMap<String, BTreeSet<String>>,
}

impl Imports {
    /// Adds what a file imports or exports again.
    pub(super) fn add(&mut self, typescript: &str) -> Result<()> {
        for statement in typescript.split(';') {
            let Some((bindings, path)) = statement.rsplit_once(" from \"") else { continue };
            let Some((_, file)) = path.split_once("/constants/") else { continue };
            let module = file.trim_end_matches(".js\"");
            let list = bindings.strip_suffix('}').and_then(|list| list.rsplit_once('{'));
            let (_, list) = list.with_context(|| format!("import from {module} by name"))?;
            let names = list.split(',').filter_map(|binding| binding.split_whitespace().next());
            self.by_module.entry(module.to_owned()).or_default().extend(names.map(str::to_owned));
        }
        Ok(())
    }
}

#[test]
fn only_names_from_generated_modules_count() {
    let typescript = r#"
        /** A header with {braces}; it has two sentences. */
        import { A, B as OTHER } from "../constants/core/engine/links.js";
        import { C } from "./links.js";
        export {
          A,
          D,
        } from "./constants/core/engine/links.js";
    "#;
    let mut imports = Imports::default();
    imports.add(typescript).unwrap();
    assert_eq!(format!("{:?}", imports.by_module), r#"{"core/engine/links": {"A", "B", "D"}}"#);
    assert!(imports.add(r#"import * as all from "./constants/core/ring.js";"#).is_err());
}
