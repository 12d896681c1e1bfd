//! The fence register of a device that compares epochs itself: encodes a claim, and interprets a
//! refusal.
//!
//! The device's program stores the newest epoch that was written to two holding registers. It
//! refuses an older epoch with an exception. It also refuses every write on a connection that has
//! not claimed the newest epoch. A node that has lost a segment without noticing therefore cannot
//! write, however long it was frozen.
//!
//! ```text
//!                      accepted
//!   connect ──► claim ────────► read, write
//!                 │ refused                     the register holds a newer epoch
//!                 └────────► read the register ─────────────────────────────────────► fenced: release the device
//!                                             └─────► refused: the device has some other problem
//! ```
//!
//! A claim is an ordinary write of two registers, so this module does no I/O.

use super::RawData;
use super::plan::Span;
use crate::driver::DriverError;
use labkeeper_model::Epoch;
use labkeeper_model::site::Register;

/// Returns the two registers of the fence.
pub const fn span(register: Register) -> Span {
    Span {
        first: register,
        count: 2,
    }
}

/// Encodes the claim of a device: the epoch, most significant register first.
///
/// # Errors
/// Returns a permanent error if the epoch does not fit into 32 bits. At one takeover a second, that
/// takes 136 years.
pub fn claim(epoch: Epoch) -> Result<RawData, DriverError> {
    let epoch = u32::try_from(epoch.0).map_err(|_| {
        DriverError::permanent(format!("epoch {epoch} does not fit into a 32-bit fence"))
    })?;
    let [b0, b1, b2, b3] = epoch.to_be_bytes();
    Ok(RawData::Words(vec![
        u16::from_be_bytes([b0, b1]),
        u16::from_be_bytes([b2, b3]),
    ]))
}

/// Decodes the epoch in the fence registers. Returns `None` if the data is not at least two
/// registers.
pub fn decode_epoch(data: &RawData) -> Option<Epoch> {
    match data.words(0, 2)? {
        [high, low] => Some(Epoch(u64::from(*high) << 16 | u64::from(*low))),
        _ => None,
    }
}

/// Interprets a refused claim of `epoch`. `stored` is the epoch in the register afterwards, if it
/// could be read.
pub fn classify_refusal(
    device: &str,
    epoch: Epoch,
    refusal: DriverError,
    stored: Option<Epoch>,
) -> DriverError {
    match stored {
        Some(newest) if newest > epoch => DriverError::Fenced {
            newest: Some(newest),
            message: format!("{device} belongs to epoch {newest}, but this node has epoch {epoch}"),
        },
        _ => refusal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claimed_epoch_round_trips_through_the_registers() {
        assert_eq!(claim(Epoch(0x0001_0002)), Ok(RawData::Words(vec![1, 2])));
        for epoch in [0, 1, 0xffff, 0x1_0000, 0xffff_ffff] {
            assert_eq!(
                decode_epoch(&claim(Epoch(epoch)).unwrap()),
                Some(Epoch(epoch))
            );
        }
        assert!(matches!(
            claim(Epoch(0x1_0000_0000)),
            Err(DriverError::Permanent { .. })
        ));
        assert_eq!(decode_epoch(&RawData::Bits(vec![true, true])), None);
    }

    #[test]
    fn refusal_means_fenced_only_if_the_register_holds_a_newer_epoch() {
        let refusal = DriverError::Refused {
            narrower_may_work: false,
            message: "exception 2".into(),
        };
        let verdict = |stored| classify_refusal("plc", Epoch(7), refusal.clone(), stored);
        assert!(matches!(
            verdict(Some(Epoch(8))),
            DriverError::Fenced {
                newest: Some(Epoch(8)),
                ..
            }
        ));
        for not_newer in [None, Some(7), Some(0)] {
            assert_eq!(verdict(not_newer.map(Epoch)), refusal, "{not_newer:?}");
        }
    }
}
