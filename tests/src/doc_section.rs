//! Rewrites one marked section of a Markdown page and leaves the rest unchanged. Tests and
//! benchmarks use this to publish their results.
//!
//! ```text
//! <!-- failover: written by `make bench-failover` -->
//! ...
//! <!-- end of failover -->
//! ```

use anyhow::Context as _;
use std::path::Path;

/// Replaces the content of section `name` in the page at `path` with `text`.
pub fn write_section(path: &Path, name: &str, text: &str) -> anyhow::Result<()> {
    let page =
        std::fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))?;
    let updated = with_section(&page, name, text)
        .with_context(|| format!("{} has no section {name}", path.display()))?;
    Ok(std::fs::write(path, updated)?)
}

/// Returns `page` with the content of section `name` replaced, or `None` if it has no such section.
fn with_section(page: &str, name: &str, text: &str) -> Option<String> {
    let open = format!("<!-- {name}: ");
    let close = format!("<!-- end of {name} -->");
    let begin = page.find(&open)?;
    let begin = begin + page[begin..].find("-->\n")? + "-->\n".len();
    let end = begin + page[begin..].find(&close)?;
    Some(format!(
        "{}\n{}\n\n{}",
        &page[..begin],
        text.trim(),
        &page[end..]
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_is_replaced_and_the_rest_is_kept() {
        let page = "# Page\n\n<!-- x: made by y -->\n\nold\n\n<!-- end of x -->\n\nrest\n";
        let expected = "# Page\n\n<!-- x: made by y -->\n\nnew\n\n<!-- end of x -->\n\nrest\n";
        assert_eq!(
            with_section(page, "x", "\nnew\n").as_deref(),
            Some(expected)
        );
        assert_eq!(
            with_section(expected, "x", "new").as_deref(),
            Some(expected)
        );
        assert_eq!(with_section(page, "z", "new"), None);
    }
}
