//! Gives a large, short-lived buffer memory that returns to the kernel when the buffer is freed
//! (ADR 0073).

/// The capacity of a large buffer. glibc maps a buffer above 32 MiB separately, and returns it to
/// the kernel when it is freed. It may keep a smaller one resident, once for each thread. Unused
/// capacity takes no memory.
const MAPPED_BYTES_MIN: usize = 33 << 20;
/// A buffer up to this size stays an ordinary one. It is glibc's own initial threshold for a
/// separate mapping.
const SMALL_BYTES_MAX: usize = 128 << 10;

/// Prepares a buffer for `additional` items. It gets a separate mapping if they make it large.
pub(super) fn reserve<T>(buffer: &mut Vec<T>, additional: usize) {
    let item_bytes = size_of::<T>().max(1);
    if buffer.len() + additional > SMALL_BYTES_MAX / item_bytes {
        buffer.reserve((MAPPED_BYTES_MIN / item_bytes).saturating_sub(buffer.len()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_buffer_gets_the_capacity_for_a_mapping() {
        let mut buffer = vec![7_u64];
        reserve(&mut buffer, SMALL_BYTES_MAX / 8 - 1);
        assert_eq!(buffer.capacity(), 1);
        reserve(&mut buffer, SMALL_BYTES_MAX / 8);
        assert_eq!(
            (buffer.capacity() * 8, buffer.as_slice()),
            (MAPPED_BYTES_MIN, &[7][..])
        );
    }
}
