//! Packs samples into byte columns, which a program can use as arrays without parsing each sample.
//! Unlike the live socket's columns, they are lossless. Does no I/O.

use crate::pagination::PageBudget;
use labkeeper_proto::v1;
use labkeeper_proto::v1::value::Kind;

/// Bytes per sample: index, time, value, kind and quality.
const ROW_BYTES: usize = 4 + 8 + 8 + 1 + 1;
/// An f64 represents every integer up to this exactly.
const EXACT_MAX: u64 = 1 << f64::MANTISSA_DIGITS;

/// Packs samples and their tags' indexes into parts of at most `page_size` samples, or into one
/// part if it is 0. Always returns at least one part.
pub(super) fn parts<'s>(
    page_size: u32,
    samples: impl Iterator<Item = (u32, &'s v1::Sample)>,
) -> Vec<v1::TagColumns> {
    let mut parts = vec![];
    let mut current = v1::TagColumns::default();
    let mut budget = PageBudget::new(page_size);

    for (index, sample) in samples {
        let (kind, number, text) = value_columns(sample);
        let bytes = ROW_BYTES + text.as_ref().map_or(0, String::len);
        if page_size > 0 && !budget.try_add(bytes) {
            parts.push(std::mem::take(&mut current));
            budget = PageBudget::new(page_size);
            budget.try_add(bytes);
        }

        current.place.extend(index.to_le_bytes());
        current.time_ns.extend(sample.time_unix_ns.to_le_bytes());
        current.value.extend(number.to_le_bytes());
        current.kind.push(kind);
        current.quality.push(sample.exact_quality() as u8);
        current.text.extend(text.map(|text| (index, text)));
    }

    parts.push(current);
    parts
}

/// Returns the value's field number in `Value`, the value as an f64, and its text if an f64 cannot
/// represent it.
fn value_columns(sample: &v1::Sample) -> (u8, f64, Option<String>) {
    match sample.value.as_ref().and_then(|value| value.kind.as_ref()) {
        None => (0, f64::NAN, None),
        Some(Kind::Boolean(value)) => (1, f64::from(u8::from(*value)), None),
        Some(Kind::Integer(value)) => (
            2,
            *value as f64,
            (value.unsigned_abs() > EXACT_MAX).then(|| value.to_string()),
        ),
        Some(Kind::Unsigned(value)) => (
            3,
            *value as f64,
            (*value > EXACT_MAX).then(|| value.to_string()),
        ),
        Some(Kind::Number(value)) => (4, *value, None),
        Some(Kind::Text(text)) => (5, f64::NAN, Some(text.clone())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_columns_are_lossless_and_split_by_page_size() {
        let kinds = [
            Kind::Boolean(true),
            Kind::Integer(-3),
            Kind::Unsigned(EXACT_MAX + 1),
            Kind::Number(0.5),
            Kind::Text("SN-7".into()),
        ];
        let samples = kinds.map(|kind| v1::Sample {
            time_unix_ns: 7,
            value: Some(v1::Value { kind: Some(kind) }),
            quality: 2,
            ..Default::default()
        });
        let whole = parts(0, (10..).zip(&samples)).remove(0);
        assert_eq!(
            (whole.kind, whole.quality),
            (vec![1, 2, 3, 4, 5], vec![2; 5])
        );
        assert_eq!(whole.value[8..16], (-3f64).to_le_bytes());
        assert_eq!(
            whole.text,
            [(12, "9007199254740993".to_owned()), (14, "SN-7".to_owned())].into()
        );
        let paged = parts(2, (10..).zip(&samples));
        assert_eq!(
            paged.iter().map(|part| part.kind.len()).collect::<Vec<_>>(),
            [2, 2, 1]
        );
        assert_eq!(
            paged
                .into_iter()
                .flat_map(|part| part.place)
                .collect::<Vec<_>>(),
            whole.place
        );
        assert_eq!(parts(2, std::iter::empty()), [v1::TagColumns::default()]);
    }
}
