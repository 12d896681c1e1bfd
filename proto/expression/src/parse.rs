//! Recursive descent parser. Precedence from lowest to highest: `or`, `and`, `not`, comparison,
//! sum, product, negation.

use crate::error::ExpressionError;
use crate::formula::{Statistic, WINDOW_MAX, WINDOW_MIN, Window};
use crate::node::{Comparison, Function, Node, NodeKind, Operator};
use crate::table::Table;
use crate::token::{SpannedToken, Token, tokenize};
use crate::unit::Unit;
use labkeeper_model::{Name, TagPath, msg};
use std::time::Duration;

/// Maximum length of an expression in bytes. Other texts in the site configuration have the same
/// limit, about one paragraph.
pub const TEXT_LEN_MAX: usize = 2_000;
/// Maximum number of syntax nodes in one expression. Each takes well under a microsecond, so an
/// evaluation takes less than a tenth of the shortest poll interval.
pub const NODES_MAX: usize = 200;
/// Maximum nesting of parentheses, functions and unary operators. Handwritten expressions need no
/// more, and each level uses a few stack frames.
pub const DEPTH_MAX: usize = 20;

/// Reserved words, which cannot be a unit or a name.
const KEYWORDS: [&str; 6] = ["and", "or", "not", "true", "false", "condition"];

/// The functions that an expression may call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FunctionSet {
    /// The functions of conditions below feature level 3: `abs`, `min`, `max`, `between`, `good`
    /// and `age`.
    Basic,
    /// The functions of conditions from feature level 3: all except windows and `integral`.
    Stateless,
    /// The functions of computed tags.
    All,
}

/// The version of the language. The state machine must accept and reject the same expressions as
/// the other nodes of its feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rules {
    /// Up to feature level 3.
    Level3,
    /// Adds prefixes, products of units, rounding, trigonometry, integrals and further windows.
    Level4,
}

impl Rules {
    /// Compiles with these rules, or else with those of level 3, so that a stored expression stays
    /// valid.
    pub(crate) fn or_earlier<T>(
        self,
        compile: impl Fn(Self) -> Result<T, ExpressionError>,
    ) -> Result<T, ExpressionError> {
        compile(self).or_else(|error| {
            if self == Self::Level3 {
                Err(error)
            } else {
                compile(Self::Level3).map_err(|_| error)
            }
        })
    }
}

/// Parses a complete condition.
pub(crate) fn parse(text: &str) -> Result<Node, ExpressionError> {
    parse_with(text, FunctionSet::Stateless, Rules::Level4)
}

/// Parses a complete expression that may call `functions`.
pub(crate) fn parse_with(
    text: &str,
    functions: FunctionSet,
    rules: Rules,
) -> Result<Node, ExpressionError> {
    if text.len() > TEXT_LEN_MAX {
        return Err(ExpressionError::new(
            0,
            msg!(too_many_bytes, text.len(), TEXT_LEN_MAX),
            msg!(split_into_named_conditions),
        ));
    }

    let mut parser = Parser {
        tokens: tokenize(text)?,
        next: 0,
        end: text.len(),
        nodes: 0,
        depth: 0,
        functions,
        rules,
    };

    let parsed = parser
        .or_expr()
        .and_then(|root| match parser.tokens.get(parser.next) {
            None => Ok(root),
            Some(extra) => Err(ExpressionError::new(
                extra.offset,
                msg!(text_after_expression),
                msg!(add_operator),
            )),
        });

    // The errors of level 3 are stored, so they cannot change.
    parsed.map_err(|error| match parser.tokens.iter().find_map(power_sign) {
        Some(offset) if rules == Rules::Level4 => {
            ExpressionError::new(offset, msg!(no_power_operator), msg!(use_pow))
        }
        _ => error,
    })
}

/// Returns the position of a `^` that is meant as an operator. In a unit such as `m^2`, it follows
/// a name that is no tag.
fn power_sign(spanned: &SpannedToken) -> Option<usize> {
    let Token::Word(word) = &spanned.token else {
        return None;
    };
    let (base, _) = word.split_once('^')?;
    (base.is_empty() || TagPath::parse(base).is_ok()).then_some(spanned.offset + base.len())
}

struct Parser {
    tokens: Vec<SpannedToken>,
    next: usize,
    end: usize,
    nodes: usize,
    depth: usize,
    functions: FunctionSet,
    rules: Rules,
}

impl Parser {
    fn or_expr(&mut self) -> Result<Node, ExpressionError> {
        self.logic_expr(&["or", "||"], Self::and_expr, NodeKind::Any)
    }

    fn and_expr(&mut self) -> Result<Node, ExpressionError> {
        self.logic_expr(&["and", "&&"], Self::not_expr, NodeKind::All)
    }

    /// Parses one operand, or several that are joined by one of `operators`.
    fn logic_expr(
        &mut self,
        operators: &[&str],
        operand: fn(&mut Self) -> Result<Node, ExpressionError>,
        combine: fn(Vec<Node>) -> NodeKind,
    ) -> Result<Node, ExpressionError> {
        let first = operand(self)?;
        if !self.is_next(operators) {
            return Ok(first);
        }

        let offset = first.offset;
        let mut operands = vec![first];
        while self.take(operators).is_some() {
            operands.push(operand(self)?);
        }

        self.node(offset, combine(operands))
    }

    fn not_expr(&mut self) -> Result<Node, ExpressionError> {
        let offset = self.offset();
        if self.take(&["not", "!"]).is_none() {
            return self.comparison();
        }

        let inner = self.nested(Self::not_expr)?;
        self.node(offset, NodeKind::Not(Box::new(inner)))
    }

    fn comparison(&mut self) -> Result<Node, ExpressionError> {
        let left = self.sum()?;
        let Some(comparison) = self.take_comparison() else {
            return Ok(left);
        };

        let right = self.sum()?;
        let offset = self.offset();
        if self.take_comparison().is_some() {
            return Err(ExpressionError::new(
                offset,
                msg!(chained_comparison),
                msg!(use_between),
            ));
        }

        self.node(
            left.offset,
            NodeKind::Compare(Box::new(left), comparison, Box::new(right)),
        )
    }

    fn take_comparison(&mut self) -> Option<Comparison> {
        Some(match self.take(&["<=", ">=", "==", "!=", "<", ">", "="])? {
            "<=" => Comparison::LessOrEqual,
            ">=" => Comparison::GreaterOrEqual,
            "!=" => Comparison::NotEqual,
            "<" => Comparison::Less,
            ">" => Comparison::Greater,
            _ => Comparison::Equal,
        })
    }

    fn sum(&mut self) -> Result<Node, ExpressionError> {
        self.chain(&["+", "-"], Self::product)
    }

    fn product(&mut self) -> Result<Node, ExpressionError> {
        self.chain(&["*", "/"], Self::unary)
    }

    fn chain(
        &mut self,
        operators: &[&str],
        operand: fn(&mut Self) -> Result<Node, ExpressionError>,
    ) -> Result<Node, ExpressionError> {
        let first = operand(self)?;

        let mut rest = Vec::new();
        while let Some(symbol) = self.take(operators) {
            let operator = match symbol {
                "+" => Operator::Add,
                "-" => Operator::Subtract,
                "*" => Operator::Multiply,
                _ => Operator::Divide,
            };
            rest.push((operator, operand(self)?));
        }

        if rest.is_empty() {
            Ok(first)
        } else {
            self.node(first.offset, NodeKind::Chain(Box::new(first), rest))
        }
    }

    fn unary(&mut self) -> Result<Node, ExpressionError> {
        let offset = self.offset();
        if self.take(&["-"]).is_none() {
            return self.primary();
        }

        let inner = self.nested(Self::unary)?;
        self.node(offset, NodeKind::Negate(Box::new(inner)))
    }

    fn primary(&mut self) -> Result<Node, ExpressionError> {
        let Some(SpannedToken { offset, token }) = self.tokens.get(self.next).cloned() else {
            return Err(ExpressionError::new(
                self.end,
                msg!(expression_is_incomplete),
                msg!(complete_expression),
            ));
        };

        self.next += 1;
        match token {
            Token::Number(number) => {
                let unit = self.unit();
                self.node(offset, NodeKind::Number(number, unit))
            }
            Token::Text(text) => self.node(offset, NodeKind::Text(text)),
            Token::Word(word) => self.identifier(offset, &word),
            Token::Symbol("(") => {
                let inner = self.nested(Self::or_expr)?;
                self.expect_close_paren()?;
                Ok(inner)
            }
            Token::Symbol(symbol) => Err(ExpressionError::new(
                offset,
                msg!(value_expected, format!("{symbol:?}")),
                msg!(put_value_there),
            )),
            Token::Bracketed(_) => Err(ExpressionError::new(
                offset,
                msg!(unit_has_no_number),
                msg!(put_unit_after_number),
            )),
        }
    }

    /// Parses the optional unit after a number.
    fn unit(&mut self) -> Unit {
        let unit = match self.tokens.get(self.next).map(|spanned| &spanned.token) {
            Some(Token::Word(word)) if !KEYWORDS.contains(&word.as_str()) => Unit::new(word),
            Some(Token::Bracketed(text)) => Unit::new(text),
            _ => return Unit::ANY,
        };

        self.next += 1;
        unit
    }

    fn identifier(&mut self, offset: usize, word: &str) -> Result<Node, ExpressionError> {
        // A keyword before a parenthesis is no call, as in `a and (b or c)`.
        if self.is_next(&["("]) && !KEYWORDS.contains(&word) {
            return self.call(offset, word);
        }

        match word {
            "true" => self.node(offset, NodeKind::Bool(true)),
            "false" => self.node(offset, NodeKind::Bool(false)),
            "condition" => self.condition_ref(offset),
            _ if KEYWORDS.contains(&word) => Err(ExpressionError::new(
                offset,
                msg!(value_expected, format!("{word:?}")),
                msg!(put_operand_on_each_side),
            )),
            _ => match TagPath::parse(word) {
                Ok(path) => self.node(offset, NodeKind::Tag(path)),
                Err(_) => Err(ExpressionError::new(
                    offset,
                    msg!(invalid_tag_path, format!("{word:?}")),
                    msg!(operand_syntax),
                )),
            },
        }
    }

    fn condition_ref(&mut self, offset: usize) -> Result<Node, ExpressionError> {
        let name = match self.tokens.get(self.next).map(|spanned| &spanned.token) {
            Some(Token::Word(word)) => Name::new(word).ok(),
            _ => None,
        };
        let Some(name) = name else {
            return Err(ExpressionError::new(
                offset,
                msg!(condition_name_is_missing),
                msg!(usage_condition),
            ));
        };

        self.next += 1;
        self.node(offset, NodeKind::Condition(name))
    }

    fn call(&mut self, offset: usize, word: &str) -> Result<Node, ExpressionError> {
        self.next += 1;

        if let "good" | "age" = word {
            return self.tag_function(offset, word);
        }

        let is_basic = self.functions == FunctionSet::Basic;
        let is_level_4 = self.rules == Rules::Level4;
        match word {
            "window_min" if is_level_4 => return self.window(offset, word, Statistic::Min),
            "window_max" if is_level_4 => return self.window(offset, word, Statistic::Max),
            "counter_rate" if is_level_4 => {
                return self.window(offset, word, Statistic::CounterRate);
            }
            "mean" if !is_basic => return self.window(offset, word, Statistic::Mean),
            "rate" if !is_basic => return self.window(offset, word, Statistic::Rate),
            "table" if !is_basic => return self.table(offset),
            _ => {}
        }

        // A function of a later level counts as unknown, as it does on the nodes of the site's
        // level.
        let function =
            Function::parse(word).or_else(|| Function::parse_level_4(word).filter(|_| is_level_4));
        let Some(function) = function.filter(|function| function.is_basic() || !is_basic) else {
            let remedy = if is_basic {
                msg!(basic_functions)
            } else if is_level_4 {
                msg!(level_4_functions)
            } else {
                msg!(level_3_functions)
            };
            return Err(ExpressionError::new(
                offset,
                msg!(unknown_function, format!("{word:?}")),
                remedy,
            ));
        };

        let mut arguments = vec![self.nested(Self::or_expr)?];
        while self.take(&[","]).is_some() {
            arguments.push(if function == Function::Number {
                self.unit_argument()?
            } else {
                self.nested(Self::or_expr)?
            });
        }
        self.expect_close_paren()?;

        if let Some(remedy) = function.arity_hint(arguments.len()) {
            return Err(ExpressionError::new(
                offset,
                msg!(wrong_argument_count, function.as_str(), arguments.len()),
                remedy,
            ));
        }

        self.node(offset, NodeKind::Call(function, arguments))
    }

    /// Parses the unit in `number(x, UNIT)`.
    fn unit_argument(&mut self) -> Result<Node, ExpressionError> {
        let offset = self.offset();
        let unit = self.unit();
        if unit.is_any() {
            return Err(ExpressionError::new(
                offset,
                msg!(unit_is_missing),
                msg!(example_number_call),
            ));
        }

        self.node(offset, NodeKind::Number(1.0, unit))
    }

    /// Parses a number with an optional sign and unit.
    fn constant(&mut self) -> Option<(f64, Unit)> {
        let sign = if self.take(&["-"]).is_some() {
            -1.0
        } else {
            1.0
        };

        let Token::Number(number) = self.tokens.get(self.next)?.token else {
            return None;
        };

        self.next += 1;
        Some((sign * number, self.unit()))
    }

    /// Parses the arguments of `table`. The points do not count as nodes, so only the length of the
    /// text limits them.
    fn table(&mut self, offset: usize) -> Result<Node, ExpressionError> {
        let x = self.nested(Self::or_expr)?;

        let mut constants = Vec::new();
        while self.take(&[","]).is_some() {
            let error = ExpressionError::new(
                self.offset(),
                msg!(points_of_table_must_be_constants),
                msg!(write_number_there),
            );
            constants.push(self.constant().ok_or(error)?);
        }
        self.expect_close_paren()?;

        let table = Table::new(&constants)
            .map_err(|(message, remedy)| ExpressionError::new(offset, message, remedy))?;
        self.node(offset, NodeKind::Table(Box::new(x), Box::new(table)))
    }

    /// Parses the arguments of a window. The first must be a tag, because a new owner refills the
    /// window from that tag's history.
    fn window(
        &mut self,
        offset: usize,
        word: &str,
        statistic: Statistic,
    ) -> Result<Node, ExpressionError> {
        if self.functions != FunctionSet::All {
            return Err(ExpressionError::new(
                offset,
                msg!(only_in_computed_tag, word),
                msg!(define_computed_tag),
            ));
        }

        let NodeKind::Tag(tag) = self.nested(Self::or_expr)?.kind else {
            let message = msg!(first_argument_must_be_tag, word);
            return Err(ExpressionError::new(
                offset,
                message,
                msg!(move_to_computed_tag),
            ));
        };

        let comma = self.take(&[","]);
        let length_offset = self.offset();
        let length = comma
            .and_then(|_| self.constant())
            .and_then(|(number, unit)| {
                Duration::try_from_secs_f64(number * unit.seconds_per_unit()?).ok()
            })
            .filter(|length| (WINDOW_MIN..=WINDOW_MAX).contains(length));
        let Some(length) = length else {
            let remedy = msg!(example_window, word, tag);
            return Err(ExpressionError::new(
                length_offset,
                msg!(window_out_of_range),
                remedy,
            ));
        };

        self.expect_close_paren()?;
        self.node(
            offset,
            NodeKind::Window(Window {
                statistic,
                tag,
                length,
            }),
        )
    }

    /// Parses a call of `good` or `age`, whose argument is a tag path and not a value.
    fn tag_function(&mut self, offset: usize, word: &str) -> Result<Node, ExpressionError> {
        let tag = match self.tokens.get(self.next).map(|spanned| &spanned.token) {
            Some(Token::Word(path)) => TagPath::parse(path).ok(),
            _ => None,
        };
        let Some(tag) = tag else {
            return Err(ExpressionError::new(
                self.offset(),
                msg!(function_needs_tag, word),
                msg!(usage_tag_function, word),
            ));
        };

        self.next += 1;
        self.expect_close_paren()?;

        self.node(
            offset,
            if word == "good" {
                NodeKind::Good(tag)
            } else {
                NodeKind::Age(tag)
            },
        )
    }

    fn expect_close_paren(&mut self) -> Result<(), ExpressionError> {
        let offset = self.offset();
        self.take(&[")"]).map(|_| ()).ok_or_else(|| {
            ExpressionError::new(
                offset,
                msg!(closing_parenthesis_is_missing),
                msg!(add_closing_parenthesis),
            )
        })
    }

    fn nested(
        &mut self,
        inner: fn(&mut Self) -> Result<Node, ExpressionError>,
    ) -> Result<Node, ExpressionError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(ExpressionError::new(
                self.offset(),
                msg!(nested_too_deep, DEPTH_MAX),
                msg!(split_into_named_conditions),
            ));
        }

        let node = inner(self);
        self.depth -= 1;
        node
    }

    fn node(&mut self, offset: usize, kind: NodeKind) -> Result<Node, ExpressionError> {
        self.nodes += 1;
        if self.nodes > NODES_MAX {
            return Err(ExpressionError::new(
                offset,
                msg!(too_many_parts, NODES_MAX),
                msg!(split_into_named_conditions),
            ));
        }

        Ok(Node { offset, kind })
    }

    /// Returns the byte position of the next token.
    fn offset(&self) -> usize {
        self.tokens
            .get(self.next)
            .map_or(self.end, |spanned| spanned.offset)
    }

    fn is_next(&self, wanted: &[&str]) -> bool {
        self.peek_one_of(wanted).is_some()
    }

    /// Consumes the next token if it is one of `wanted`.
    fn take<'a>(&mut self, wanted: &[&'a str]) -> Option<&'a str> {
        let found = self.peek_one_of(wanted)?;
        self.next += 1;
        Some(found)
    }

    fn peek_one_of<'a>(&self, wanted: &[&'a str]) -> Option<&'a str> {
        let next = match &self.tokens.get(self.next)?.token {
            Token::Symbol(sign) => sign,
            Token::Word(word) => word.as_str(),
            _ => return None,
        };
        wanted.iter().copied().find(|word| *word == next)
    }
}

#[cfg(test)]
#[path = "parse_tests.rs"]
mod tests;
