//! Assembles an array from the frames of a driver process, and checks it against the tag's
//! configuration.

use super::wire::pb;
use crate::array::{ARRAY_BYTES_MAX, Array, too_large};
use crate::driver::Reading;
use labkeeper_host::task::spawn_blocking;
use labkeeper_model::BadReason;
use labkeeper_model::site::{ArraySpec, ElementType};
use pb::from_driver::ArrayPart;
use std::sync::Arc;

/// Appends a part to the parts that have arrived so far.
pub(super) fn append(received: &mut Option<ArrayPart>, part: ArrayPart) -> Result<(), String> {
    match received {
        None => *received = Some(part),
        Some(array) if array.data.len() + part.data.len() > ARRAY_BYTES_MAX => {
            return Err(too_large());
        }
        Some(array) => array.data.extend_from_slice(&part.data),
    }
    Ok(())
}

/// Converts the result of a getter if the tag or the result is an array. `received` is `None` if
/// the getter returned a scalar.
pub(super) async fn reading(spec: Option<&ArraySpec>, received: Option<ArrayPart>) -> Reading {
    let mismatch = |returned: &str| {
        let message = format!(
            "the driver returned {returned}, which does not match the tag's type; update it with `labkeeper driver tags`"
        );
        Reading::Bad(BadReason::Configuration, message)
    };

    let Some(ArrayPart {
        element: element_name,
        shape,
        data,
    }) = received
    else {
        return mismatch("a single value");
    };

    let is_configured = |element: &ElementType| {
        spec.is_some_and(|spec| spec.element.is_none_or(|expected| expected == *element))
    };
    let Some(element) = ElementType::parse(&element_name).filter(is_configured) else {
        return mismatch(&format!("an array of {element_name:.8}"));
    };

    let array = spawn_blocking(move || Array::new(element, shape, data)).await;
    match array.unwrap_or_else(|error| Err(error.to_string())) {
        Ok(array) => Reading::Array(Arc::new(array)),
        Err(reason) => Reading::Bad(BadReason::Protocol, reason),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(element: &str, shape: &[u32], data: &[u8]) -> ArrayPart {
        ArrayPart {
            element: element.into(),
            shape: shape.to_vec(),
            data: data.to_vec(),
        }
    }

    #[tokio::test]
    async fn parts_are_joined_and_checked_against_the_configured_type() {
        let mut received = None;
        append(&mut received, part("u16", &[2], &[1, 0, 2])).unwrap();
        append(&mut received, part("", &[], &[0])).unwrap();
        let expected = Reading::Array(Arc::new(
            Array::new(ElementType::U16, vec![2], vec![1, 0, 2, 0]).unwrap(),
        ));
        for type_name in ["array", "array(u16)"] {
            assert_eq!(
                reading(ArraySpec::parse_type(type_name).as_ref(), received.clone()).await,
                expected
            );
        }
        for (type_name, received) in [
            ("array(i16)", received.clone()),
            ("f64", received),
            ("array", None),
        ] {
            let result = reading(ArraySpec::parse_type(type_name).as_ref(), received).await;
            assert!(
                matches!(result, Reading::Bad(BadReason::Configuration, _)),
                "{type_name}: {result:?}"
            );
        }
    }

    #[test]
    fn parts_beyond_the_size_limit_are_rejected() {
        let mut received = Some(part("u8", &[1], &vec![0; ARRAY_BYTES_MAX]));
        assert!(append(&mut received, part("", &[], &[0])).is_err());
    }
}
