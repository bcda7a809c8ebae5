//! The value of a constant, and its literal in TypeScript.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use syn::{BinOp, Lit};

/// JavaScript's `Number.MAX_SAFE_INTEGER`.
const MAX_SAFE_INTEGER: i128 = (1 << 53) - 1;

/// What an expression evaluates to.
pub(super) enum Value {
    Boolean(bool),
    Integer(i128),
    Float(f64),
    Duration(Duration),
    Text(String),
    List(Vec<Value>),
    Record(Vec<(String, Value)>),
}

impl Value {
    #[expect(clippy::wildcard_enum_match_arm, reason = "all other literals are errors")]
    pub(super) fn of_literal(literal: &Lit) -> Result<Self> {
        Ok(match literal {
            Lit::Bool(boolean) => Self::Boolean(boolean.value),
            Lit::Int(integer) => Self::Integer(integer.base10_parse()?),
            Lit::Float(float) => Self::Float(float.base10_parse()?),
            Lit::Str(text) => Self::Text(text.value()),
            Lit::ByteStr(bytes) => Self::Text(String::from_utf8(bytes.value())?),
            _ => bail!("a literal must be a boolean, a number or a string"),
        })
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "all other operators are errors")]
    pub(super) fn combine(&self, operator: BinOp, right: &Self) -> Result<Self> {
        let left = self.integer()?;
        let right = right.integer()?;
        let result = match operator {
            BinOp::Add(_) => left.checked_add(right),
            BinOp::Sub(_) => left.checked_sub(right),
            BinOp::Mul(_) => left.checked_mul(right),
            BinOp::Div(_) => left.checked_div(right),
            BinOp::Shl(_) => left.checked_shl(right.try_into()?),
            _ => bail!("an operator must be one of + - * / <<"),
        };
        result.map(Self::Integer).context("overflow")
    }

    /// Passes the value to a constructor of `Duration`.
    pub(super) fn into_duration(self, constructor: &str) -> Result<Self> {
        let count = self.integer()?.try_into()?;
        Ok(Self::Duration(match constructor {
            "from_micros" => Duration::from_micros(count),
            "from_millis" => Duration::from_millis(count),
            "from_secs" => Duration::from_secs(count),
            "from_mins" => Duration::from_mins(count),
            "from_hours" => Duration::from_hours(count),
            _ => bail!("Duration::{constructor} is not supported"),
        }))
    }

    pub(super) fn is_compound(&self) -> bool {
        matches!(self, Self::List(_) | Self::Record(_))
    }

    pub(super) fn to_typescript(&self) -> Result<String> {
        Ok(match self {
            Self::Boolean(boolean) => boolean.to_string(),
            Self::Integer(integer) => {
                ensure!(integer.abs() <= MAX_SAFE_INTEGER, "{integer} is too large for JavaScript");
                integer.to_string()
            }
            Self::Float(float) => float.to_string(),
            Self::Duration(duration) => (duration.as_micros() as f64 / 1_000.0).to_string(),
            Self::Text(text) => serde_json::to_string(text)?,
            Self::List(values) => format!("[{}]", joined(values.iter().map(Self::to_typescript))?),
            Self::Record(fields) => format!("{{ {} }}", joined(fields.iter().map(property))?),
        })
    }

    fn integer(&self) -> Result<i128> {
        let Self::Integer(integer) = self else { bail!("only integers can be calculated with") };
        Ok(*integer)
    }
}

fn joined(literals: impl Iterator<Item = Result<String>>) -> Result<String> {
    Ok(literals.collect::<Result<Vec<_>>>()?.join(", "))
}

fn property((name, value): &(String, Value)) -> Result<String> {
    Ok(format!("{}: {}", camel_case(name), value.to_typescript()?))
}

fn camel_case(snake_case: &str) -> String {
    let mut words = snake_case.split('_');
    let mut name = words.next().unwrap_or_default().to_owned();
    for word in words {
        let mut letters = word.chars();
        name.extend(letters.next().map(|initial| initial.to_ascii_uppercase()));
        name.extend(letters);
    }
    name
}
