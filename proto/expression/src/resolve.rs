//! Inlines named conditions and replaces labels with their codes, so that evaluation works on one
//! tree of bounded size. Under the rules of level 3, it also inserts the unit conversions of
//! `convert.rs`.

use crate::check::Scope;
use crate::convert;
use crate::error::ExpressionError;
use crate::node::{Node, NodeKind};
use crate::parse::{self, NODES_MAX, Rules};
use crate::unit::Unit;
use labkeeper_model::{Name, Value, msg};

/// Maximum number of syntax nodes after inlining. It equals five expressions of maximum size, which
/// keeps an evaluation below a millisecond.
pub const RESOLVED_NODES_MAX: usize = 5 * NODES_MAX;
/// Maximum length of a chain of conditions that refer to each other. Each adds up to
/// [`crate::DEPTH_MAX`] levels of a few stack frames, so ten of them use less than a tenth of a
/// thread's 2 MB stack.
pub const RESOLVED_DEPTH_MAX: usize = 10;

/// Returns the tree with its named conditions inlined.
pub(crate) fn inline(
    root: &Node,
    scope: &dyn Scope,
    rules: Rules,
) -> Result<Node, ExpressionError> {
    let mut resolver = Resolver {
        scope,
        rules,
        path: Vec::new(),
        nodes: 0,
    };

    resolver.count_nodes(root, root.offset)?;
    resolver.resolve_node(root)
}

struct Resolver<'a> {
    scope: &'a dyn Scope,
    rules: Rules,
    /// The conditions that are being inlined, outermost first.
    path: Vec<Name>,
    nodes: usize,
}

impl Resolver<'_> {
    fn resolve_node(&mut self, node: &Node) -> Result<Node, ExpressionError> {
        let kind = match &node.kind {
            NodeKind::Condition(name) => return self.inline_condition(node.offset, name),
            NodeKind::Named(name, inner) => {
                NodeKind::Named(name.clone(), self.resolve_boxed(inner)?)
            }
            NodeKind::Not(inner) => NodeKind::Not(self.resolve_boxed(inner)?),
            NodeKind::Negate(inner) => NodeKind::Negate(self.resolve_boxed(inner)?),
            NodeKind::All(operands) => NodeKind::All(self.resolve_all(operands)?),
            NodeKind::Any(operands) => NodeKind::Any(self.resolve_all(operands)?),
            NodeKind::Call(function, operands) => {
                NodeKind::Call(*function, self.resolve_all(operands)?)
            }
            NodeKind::Compare(left, comparison, right) => NodeKind::Compare(
                self.resolve_operand(left, right)?,
                *comparison,
                self.resolve_operand(right, left)?,
            ),
            NodeKind::Chain(first, rest) => {
                let first = self.resolve_boxed(first)?;
                let rest = rest
                    .iter()
                    .map(|(operator, operand)| Ok((*operator, self.resolve_node(operand)?)))
                    .collect::<Result<_, ExpressionError>>()?;
                NodeKind::Chain(first, rest)
            }
            NodeKind::Table(x, table) => NodeKind::Table(self.resolve_boxed(x)?, table.clone()),
            leaf => leaf.clone(),
        };

        let node = Node {
            offset: node.offset,
            kind,
        };
        if self.rules == Rules::Level3 {
            convert::insert(node, self.scope)
        } else {
            Ok(node)
        }
    }

    fn resolve_boxed(&mut self, node: &Node) -> Result<Box<Node>, ExpressionError> {
        self.resolve_node(node).map(Box::new)
    }

    /// Resolves one side of a comparison. A string that is compared with a labelled tag is replaced
    /// with the label's code.
    fn resolve_operand(
        &mut self,
        side: &Node,
        opposite: &Node,
    ) -> Result<Box<Node>, ExpressionError> {
        let (NodeKind::Text(label), NodeKind::Tag(tag)) = (&side.kind, &opposite.kind) else {
            return self.resolve_boxed(side);
        };
        let Some(labels) = self.scope.labels(tag) else {
            return self.resolve_boxed(side);
        };

        let code = labels
            .code(label)
            .and_then(|code| Value::I64(code).as_f64());
        let code = code.ok_or_else(|| {
            ExpressionError::new(
                side.offset,
                msg!(unknown_label, tag, format!("{label:?}")),
                msg!(write_label_or_code),
            )
        })?;

        Ok(Box::new(Node {
            offset: side.offset,
            kind: NodeKind::Number(code, Unit::ANY),
        }))
    }

    fn resolve_all(&mut self, nodes: &[Node]) -> Result<Vec<Node>, ExpressionError> {
        nodes.iter().map(|node| self.resolve_node(node)).collect()
    }

    fn inline_condition(&mut self, offset: usize, name: &Name) -> Result<Node, ExpressionError> {
        if let Some(start) = self.path.iter().position(|earlier| earlier == name) {
            let cycle: Vec<&str> = self.path[start..]
                .iter()
                .chain([name])
                .map(Name::as_str)
                .collect();
            return Err(ExpressionError::new(
                offset,
                msg!(condition_cycle, cycle.join(" -> ")),
                msg!(break_cycle),
            ));
        }

        if self.path.len() >= RESOLVED_DEPTH_MAX {
            let message = msg!(condition_chain_too_long, RESOLVED_DEPTH_MAX);
            return Err(ExpressionError::new(
                offset,
                message,
                msg!(inline_conditions),
            ));
        }

        let Some(text) = self.scope.condition(name) else {
            return Err(ExpressionError::new(
                offset,
                msg!(unknown_condition, format!("{:?}", name.as_str())),
                msg!(declare_condition),
            ));
        };

        // An error inside the condition is reported at the position of the reference to it.
        let in_condition = |error: ExpressionError| {
            ExpressionError::new(
                offset,
                msg!(in_condition, name, error.message),
                error.remedy,
            )
        };

        let root =
            parse::parse_with(text, self.scope.functions(), self.rules).map_err(in_condition)?;
        // A condition counts at each use, because each use is evaluated.
        self.count_nodes(&root, offset)?;

        self.path.push(name.clone());
        let body = self.resolve_node(&root).map_err(in_condition);
        self.path.pop();

        Ok(Node {
            offset,
            kind: NodeKind::Named(name.clone(), Box::new(body?)),
        })
    }

    fn count_nodes(&mut self, root: &Node, offset: usize) -> Result<(), ExpressionError> {
        root.visit(&mut |_| self.nodes += 1);
        if self.nodes <= RESOLVED_NODES_MAX {
            return Ok(());
        }

        Err(ExpressionError::new(
            offset,
            msg!(too_many_parts_with_conditions, RESOLVED_NODES_MAX),
            msg!(use_fewer_or_smaller_conditions),
        ))
    }
}
