//! Reads the constants of one Rust file, and writes them as TypeScript.
//!
//! It evaluates the source text, because most constants are private, and no program could name them.
//! An expression that it does not know is an error, never a guess.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};
use syn::{Attribute, Expr, ExprCall, ExprStruct, Ident, ImplItem, Item, Member, Meta};

use super::value::Value;

const SUPPORTED: &str = "use literals, arithmetic, `Duration::from_…`, tuples, arrays, structs \
                         and constants of the same file";

/// The constants at the top level of a file and in its `impl` blocks, in their order.
pub(super) struct RustModule {
    constants: Vec<Constant>,
}

struct Constant {
    name: Ident,
    attributes: Vec<Attribute>,
    expression: Expr,
}

impl RustModule {
    pub(super) fn parse(source: &str) -> Result<Self> {
        let items = syn::parse_file(source)?.items;
        Ok(Self { constants: items.into_iter().flat_map(constants_of).collect() })
    }

    /// Returns the declarations of the named constants, with their comments.
    pub(super) fn to_typescript(&self, names: &BTreeSet<String>) -> Result<String> {
        names.iter().try_for_each(|name| self.find(name).map(drop))?;
        let wanted = self.constants.iter().filter(|one| names.contains(&one.name.to_string()));
        wanted.map(|constant| self.declaration(constant)).collect()
    }

    fn declaration(&self, Constant { name, attributes, expression }: &Constant) -> Result<String> {
        let value = self.evaluate(expression).with_context(|| format!("evaluate {name}"))?;
        let assertion = if value.is_compound() { " as const" } else { "" };
        let literal = value.to_typescript()?;
        Ok(format!("\n{}export const {name} = {literal}{assertion};\n", comment(attributes)))
    }

    fn find(&self, name: &str) -> Result<&Constant> {
        let mut found = self.constants.iter().filter(|constant| constant.name == name);
        let first = found.next().with_context(|| format!("the Rust file defines no {name}"))?;
        ensure!(found.next().is_none(), "the Rust file defines {name} twice");
        Ok(first)
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "all other expressions are errors")]
    fn evaluate(&self, expression: &Expr) -> Result<Value> {
        match expression {
            Expr::Lit(literal) => Value::of_literal(&literal.lit),
            Expr::Paren(inner) => self.evaluate(&inner.expr),
            Expr::Reference(inner) => self.evaluate(&inner.expr),
            Expr::Binary(binary) => {
                self.evaluate(&binary.left)?.combine(binary.op, &self.evaluate(&binary.right)?)
            }
            Expr::Path(_) => match path_of(expression).as_slice() {
                [name] => self.evaluate(&self.find(name)?.expression),
                path => bail!("import {} from the module that defines it", path.join("::")),
            },
            Expr::Call(call) => self.duration(call),
            Expr::Tuple(tuple) => self.list(&tuple.elems),
            Expr::Array(array) => self.list(&array.elems),
            Expr::Struct(fields) => self.record(fields),
            _ => bail!(SUPPORTED),
        }
    }

    fn duration(&self, call: &ExprCall) -> Result<Value> {
        match (path_of(&call.func).as_slice(), call.args.first()) {
            ([.., owner, constructor], Some(count)) if owner == "Duration" => {
                self.evaluate(count)?.into_duration(constructor)
            }
            _ => bail!(SUPPORTED),
        }
    }

    fn list<'a>(&self, elements: impl IntoIterator<Item = &'a Expr>) -> Result<Value> {
        let values = elements.into_iter().map(|element| self.evaluate(element));
        Ok(Value::List(values.collect::<Result<_>>()?))
    }

    fn record(&self, record: &ExprStruct) -> Result<Value> {
        ensure!(record.rest.is_none(), "write out all fields");
        let mut fields = Vec::new();
        for field in &record.fields {
            let Member::Named(name) = &field.member else { bail!(SUPPORTED) };
            fields.push((name.to_string(), self.evaluate(&field.expr)?));
        }
        Ok(Value::Record(fields))
    }
}

fn constants_of(item: Item) -> Vec<Constant> {
    if let Item::Const(item) = item {
        return vec![Constant { name: item.ident, attributes: item.attrs, expression: *item.expr }];
    }
    let Item::Impl(block) = item else { return Vec::new() };
    let associated = block.items.into_iter().filter_map(|member| {
        let ImplItem::Const(member) = member else { return None };
        Some(Constant { name: member.ident, attributes: member.attrs, expression: member.expr })
    });
    associated.collect()
}

fn path_of(expression: &Expr) -> Vec<String> {
    let Expr::Path(path) = expression else { return Vec::new() };
    path.path.segments.iter().map(|segment| segment.ident.to_string()).collect()
}

fn comment(attributes: &[Attribute]) -> String {
    let lines: Vec<String> = attributes.iter().filter_map(comment_line).collect();
    match lines.as_slice() {
        [] => String::new(),
        [line] => format!("/**{line} */\n"),
        lines => format!("/**\n *{}\n */\n", lines.join("\n *")),
    }
}

fn comment_line(attribute: &Attribute) -> Option<String> {
    let Meta::NameValue(pair) = &attribute.meta else { return None };
    let Expr::Lit(literal) = &pair.value else { return None };
    let syn::Lit::Str(line) = &literal.lit else { return None };
    pair.path.is_ident("doc").then(|| line.value().replace("*/", "*\\/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translate(source: &str) -> Result<String> {
        RustModule::parse(source)?.to_typescript(&BTreeSet::from(["A".to_owned()]))
    }

    #[test]
    fn values_become_literals() {
        for (expression, expected) in [
            ("(16 << 20) + B", "16777223"),
            ("B / 2 - 0x10", "-13"),
            ("1.5", "1.5"),
            ("Duration::from_secs(B * 2)", "14000"),
            ("Duration::from_micros(100)", "0.1"),
            (r#"b"a\0""#, r#""a\u0000""#),
            ("(3, Duration::from_mins(1))", "[3, 60000] as const"),
            (r#"&["a", "b"]"#, r#"["a", "b"] as const"#),
            ("Pause { at_first: B, doubles: true }", "{ atFirst: 7, doubles: true } as const"),
        ] {
            let source = format!("const A: T = {expression}; const B: u64 = 7;");
            assert_eq!(translate(&source).unwrap(), format!("\nexport const A = {expected};\n"));
        }
    }

    #[test]
    fn an_associated_constant_keeps_its_comment() {
        let source = "impl Place {\n/// How far.\nconst A: u64 = 16; }";
        assert_eq!(translate(source).unwrap(), "\n/** How far. */\nexport const A = 16;\n");
    }

    #[test]
    fn what_has_no_certain_value_is_an_error() {
        for (source, expected) in [
            ("mod tests { const A: u8 = 1; }", "defines no A"),
            ("const A: u8 = 1; impl T { const A: u8 = 2; }", "defines A twice"),
            ("const A: u8 = other::A;", "import other::A from"),
            ("const A: u8 = 300 as u8;", "use literals"),
            ("const A: T = Instant::from_secs(1);", "use literals"),
            ("const A: u64 = 1 << 53;", "too large"),
        ] {
            let error = format!("{:#}", translate(source).unwrap_err());
            assert!(error.contains(expected), "{source}: {error}");
        }
    }
}
