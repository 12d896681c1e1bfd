//! Golden bytes of single keys of a tag.

use labkeeper_proto::v1;
use prost::Message as _;

#[test]
fn restricted_measurement_matches_golden_bytes() {
    assert_eq!(
        v1::Tag {
            measure_needs_operate: true,
            ..Default::default()
        }
        .encode_to_vec(),
        [0xd0, 0x0a, 1]
    );
}
