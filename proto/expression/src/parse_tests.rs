use super::*;

/// Renders a tree with parentheses around every node that has several operands.
fn render(node: &Node) -> String {
    let join = |separator: &str, operands: &[Node]| {
        format!(
            "({})",
            operands
                .iter()
                .map(render)
                .collect::<Vec<_>>()
                .join(separator)
        )
    };
    match &node.kind {
        NodeKind::Number(number, unit) if unit.is_any() => number.to_string(),
        NodeKind::Number(number, unit) => format!("{number} {unit}"),
        NodeKind::Tag(tag) => tag.to_string(),
        NodeKind::Not(inner) => format!("not {}", render(inner)),
        NodeKind::Negate(inner) => format!("-{}", render(inner)),
        NodeKind::All(operands) => join(" and ", operands),
        NodeKind::Any(operands) => join(" or ", operands),
        NodeKind::Call(function, operands) => {
            format!("{}{}", function.as_str(), join(", ", operands))
        }
        NodeKind::Compare(left, comparison, right) => {
            format!("({} {comparison:?} {})", render(left), render(right))
        }
        NodeKind::Chain(first, rest) => {
            let rest: String = rest
                .iter()
                .map(|(operator, operand)| format!(" {operator:?} {}", render(operand)))
                .collect();
            format!("({}{rest})", render(first))
        }
        NodeKind::Condition(name) => format!("condition {name}"),
        other => format!("{other:?}"),
    }
}

fn check(text: &str, expected: &str) {
    assert_eq!(
        parse(text).map(|node| render(&node)).as_deref(),
        Ok(expected),
        "{text}"
    );
}

#[test]
fn operators_follow_their_precedence() {
    check(
        "a/b/c > 25 degC and not d/e/f",
        "((a/b/c Greater 25 degC) and not d/e/f)",
    );
    check("a/b/c || d/e/f && g/h/i", "(a/b/c or (d/e/f and g/h/i))");
    check("(a/b/c or d/e/f) and g/h/i", "((a/b/c or d/e/f) and g/h/i)");
    check("1 + 2 * 3 - -4", "(1 Add (2 Multiply 3) Subtract -4)");
    check("not a/b/c == d/e/f", "not (a/b/c Equal d/e/f)");
    check("!a/b/c = true", "not (a/b/c Equal Bool(true))");
    check(
        "condition cold and between(a/b/c, 1 bar, 2 bar)",
        "(condition cold and between(a/b/c, 1 bar, 2 bar))",
    );
    check("age(a/b/c) < 5 min", "(Age(\"a/b/c\") Less 5 min)");
    check(
        "min(1 min, 30 s) > 3 [kg m2]",
        "(min(1 min, 30 s) Greater 3 kg m2)",
    );
}

#[test]
fn syntax_errors_report_their_offset() {
    for (text, offset) in [
        ("", 0),
        ("a/b/c >", 7),
        ("a/b/c > 5 6", 10),
        ("1 < a/b/c < 2", 10),
        ("a/b > 5", 0),
        ("temperature > 5", 0),
        ("sinc(a/b/c) > 0", 0),
        ("abs(1, 2)", 0),
        ("good(5)", 5),
        ("(a/b/c", 6),
        ("a/b/c and", 9),
        ("a/b/c or and", 9),
        ("condition", 0),
        ("[bar] 5", 0),
    ] {
        assert_eq!(
            parse(text)
                .map(|node| render(&node))
                .map_err(|error| error.offset),
            Err(offset),
            "{text:?}"
        );
    }
}

#[test]
fn size_and_nesting_depth_are_limited() {
    let sum = |terms: usize| vec!["1"; terms].join("+");
    // Each number is a node, and the sum is one more.
    assert!(parse(&sum(NODES_MAX - 1)).is_ok());
    assert!(parse(&sum(NODES_MAX)).is_err());
    let nested = |levels: usize| format!("{}1{}", "(".repeat(levels), ")".repeat(levels));
    assert!(parse(&nested(DEPTH_MAX)).is_ok());
    assert!(parse(&nested(DEPTH_MAX + 1)).is_err());
    assert!(parse(&"-".repeat(1_000)).is_err());
    assert!(parse(&"not ".repeat(400)).is_err());
    assert!(parse(&" ".repeat(TEXT_LEN_MAX + 1)).is_err());
}

#[test]
fn power_sign_is_answered_with_pow() {
    for (text, offset) in [("10^(a/b/c)", 2), ("a/b/c^2", 5), ("(a/b/c + 1) ^ 2", 12)] {
        assert_eq!(
            parse(text),
            Err(ExpressionError::new(
                offset,
                msg!(no_power_operator),
                msg!(use_pow)
            )),
            "{text}"
        );
    }
    assert_eq!(
        parse("2 m^2 +").map_err(|error| error.message),
        Err(msg!(expression_is_incomplete))
    );
}
