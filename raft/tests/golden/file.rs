//! Helpers that read golden files and compare values with them.

use std::fmt::Debug;
use std::path::Path;

/// Returns the bytes of a golden file. If the file is missing and `UPDATE` is set, first writes it
/// with the result of `fresh`.
pub(crate) fn golden(file: &str, fresh: impl FnOnce() -> Vec<u8>) -> Vec<u8> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/golden")
        .join(file);
    if !path.exists() {
        assert!(
            std::env::var_os("UPDATE").is_some(),
            "{file} is missing: UPDATE=1 writes it"
        );
        std::fs::write(&path, fresh()).expect("free disk space");
    }
    std::fs::read(&path).expect("a file")
}

/// Checks that a golden file decodes to `value`, and that `value` encodes to the file's bytes.
pub(crate) fn check<T: PartialEq + Debug>(
    file: &str,
    value: &T,
    encode: impl Fn(&T) -> Vec<u8>,
    decode: impl Fn(Vec<u8>) -> T,
) {
    let golden = golden(file, || encode(value));
    assert_eq!(
        &decode(golden.clone()),
        value,
        "{file}: the golden bytes decode to a different value"
    );
    assert_eq!(
        encode(value),
        golden,
        "{file}: the encoded bytes differ from the golden file"
    );
}
