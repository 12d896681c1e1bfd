//! The operator's web UI, embedded in the binary as a table of files.
//!
//! ```text
//!   ui/src --npm run build--> ui/dist --build.rs--> ASSETS --node's HTTP server--> browser
//! ```
//!
//! A node must be able to serve its web UI when the rest of the lab's network is down, so the
//! binary contains the UI. This crate holds only the files and their HTTP response headers, and
//! does not depend on the UI's behaviour.

#[cfg(test)]
mod pack;

/// A file of the web UI.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Asset {
    /// The path relative to `/`, without a leading slash: `assets/index-Bx3k2.js`.
    pub path: &'static str,
    pub bytes: &'static [u8],
    /// The value of the `Content-Type` header.
    pub content_type: &'static str,
    /// The value of the `ETag` header, including its quotes. It changes exactly when the content
    /// changes.
    pub etag: &'static str,
    /// Whether a browser may cache the file forever, because its name contains a hash of the
    /// content.
    pub immutable: bool,
}

include!(concat!(env!("OUT_DIR"), "/assets.rs"));

/// Returns the file at a path, which may have a leading slash. `index.html` always exists.
pub fn asset(path: &str) -> Option<&'static Asset> {
    let path = path.strip_prefix('/').unwrap_or(path);
    let position = ASSETS.binary_search_by(|asset| asset.path.cmp(path)).ok()?;
    ASSETS.get(position)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn index() -> &'static Asset {
        asset("index.html").expect("the build script embeds a folder only if it has an index.html")
    }

    #[test]
    fn index_is_html_and_not_cached_forever() {
        assert_eq!(index().content_type, "text/html; charset=utf-8");
        assert!(!index().immutable, "browsers must fetch the next version");
        assert!(index().bytes.starts_with(b"<!doctype html>"));
        assert_eq!(asset("/index.html"), Some(index()));
    }

    #[test]
    fn every_asset_is_found_under_its_own_path() {
        for each in ASSETS {
            assert_eq!(asset(each.path), Some(each));
            assert_eq!(
                each.etag,
                format!("\"{:016x}\"", pack::fingerprint(each.bytes))
            );
        }
        assert_eq!(asset("assets/none.js"), None);
        assert_eq!(asset(""), None);
    }

    #[test]
    fn index_refers_only_to_embedded_files() {
        let html = std::str::from_utf8(index().bytes).unwrap();
        // The references are relative, so that they also work below a proxy's path prefix.
        let references = html
            .split('"')
            .filter_map(|text| text.strip_prefix("./"))
            .filter(|text| text.starts_with("assets/"))
            .collect::<Vec<_>>();
        assert_eq!(UI_PRESENT, !references.is_empty());
        for path in references {
            assert!(
                asset(path).is_some_and(|asset| asset.immutable),
                "{path} is missing"
            );
        }
    }

    #[test]
    fn directory_becomes_a_table_sorted_by_path() {
        let root = std::env::temp_dir().join(format!("labkeeper-ui-pack-{}", std::process::id()));
        fs::create_dir_all(root.join("assets")).unwrap();
        fs::write(root.join("index.html"), "<!doctype html>").unwrap();
        fs::write(root.join("assets/a-1.js"), "1").unwrap();
        let files = pack::files_below(&root).unwrap();
        let table = pack::table(true, &files).unwrap();
        fs::remove_dir_all(&root).unwrap();

        assert_eq!(
            files
                .iter()
                .map(|(path, _)| path.as_str())
                .collect::<Vec<_>>(),
            ["assets/a-1.js", "index.html"]
        );
        assert!(table.contains("pub const UI_PRESENT: bool = true;"));
        assert!(table.contains("content_type: \"text/javascript; charset=utf-8\""));
        assert!(
            table.contains("etag: \"\\\"af63ac4c86019afc\\\"\", immutable: true"),
            "{table}"
        );
    }

    #[test]
    fn unknown_file_types_are_octet_streams() {
        assert_eq!(
            pack::content_type("assets/thing.wasm"),
            "application/octet-stream"
        );
        assert_eq!(pack::content_type("LICENSE"), "application/octet-stream");
        assert!(!pack::is_immutable("favicon.svg"));
    }
}
