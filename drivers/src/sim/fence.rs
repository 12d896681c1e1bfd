//! The fence register of a simulated device. It behaves like the program of a real PLC.
//!
//! | request | response |
//! |---|---|
//! | a claim (a write of both registers) of the newest epoch or a newer one | accepted: this connection now has that epoch |
//! | a claim of an older epoch | exception 3 |
//! | any other write, on a connection that has the newest epoch, or before the first claim | applied |
//! | any other write, on another connection | exception 4 |
//! | a write that overlaps the two registers without matching them exactly | exception 2 |
//! | a read | served; the registers contain the newest epoch |
//!
//! In `Record` mode the fence accepts every epoch, so that a test can see which writes would have
//! reached an unfenced device.
//!
//! The caller passes in the epoch of each connection.

use crate::modbus::Exception;
use crate::modbus::RawData;
use crate::modbus::fence;
use labkeeper_model::Epoch;
use labkeeper_model::site::{Register, Table};

/// How a fence treats the writes of an older owner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FenceMode {
    /// Refuses them.
    #[default]
    Enforce,
    /// Accepts them. The write log shows their epochs.
    Record,
}

/// Whether a write is a claim of the fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteKind {
    /// A claim of this epoch.
    Claim(Epoch),
    /// Any other write.
    Plain,
}

/// The fence of one device.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fence {
    register: Register,
    mode: FenceMode,
    /// The newest epoch that was claimed.
    newest: Option<Epoch>,
}

impl Fence {
    /// Creates an unclaimed fence.
    pub(super) const fn new(register: Register, mode: FenceMode) -> Self {
        Self {
            register,
            mode,
            newest: None,
        }
    }

    /// Classifies a write.
    ///
    /// # Errors
    /// Returns exception 2 if the write overlaps the fence registers without matching them exactly.
    pub(super) fn classify_write(
        &self,
        first: Register,
        data: &RawData,
    ) -> Result<WriteKind, Exception> {
        let fence = u32::from(self.register.address);
        let start = u32::from(first.address);
        let end = start + u32::try_from(data.len()).unwrap_or(u32::MAX);
        if first.table != Table::Holding || end <= fence || start >= fence + 2 {
            return Ok(WriteKind::Plain);
        }
        let is_exact = first == self.register && data.len() == 2;
        fence::decode_epoch(data)
            .filter(|_| is_exact)
            .map(WriteKind::Claim)
            .ok_or(Exception::IllegalDataAddress)
    }

    /// Checks a write from a connection that has claimed the epoch `claimed`, and records an
    /// accepted claim.
    pub(super) fn admit(
        &mut self,
        kind: WriteKind,
        claimed: Option<Epoch>,
    ) -> Result<(), Exception> {
        let enforced = self.mode == FenceMode::Enforce;
        match kind {
            WriteKind::Claim(epoch) if enforced && self.newest > Some(epoch) => {
                Err(Exception::IllegalDataValue)
            }
            WriteKind::Claim(epoch) => {
                self.newest = self.newest.max(Some(epoch));
                Ok(())
            }
            WriteKind::Plain if enforced && self.newest > claimed => {
                Err(Exception::ServerDeviceFailure)
            }
            WriteKind::Plain => Ok(()),
        }
    }

    /// Returns the address and the content of the fence registers.
    pub(super) fn registers(&self) -> (Register, RawData) {
        let newest = fence::claim(self.newest.unwrap_or(Epoch(0)))
            .unwrap_or(RawData::Words(vec![u16::MAX; 2]));
        (self.register, newest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FENCE_REGISTER: Register = Register {
        table: Table::Holding,
        address: 100,
    };

    fn write(address: u16, words: &[u16]) -> (Register, RawData) {
        (
            Register {
                address,
                ..FENCE_REGISTER
            },
            RawData::Words(words.to_vec()),
        )
    }

    #[test]
    fn older_claims_and_writes_without_the_newest_epoch_are_refused() {
        let mut fence = Fence::new(FENCE_REGISTER, FenceMode::Enforce);
        assert_eq!(
            fence.admit(WriteKind::Plain, None),
            Ok(()),
            "the fence is still unclaimed"
        );
        assert_eq!(fence.admit(WriteKind::Claim(Epoch(7)), None), Ok(()));
        assert_eq!(
            fence.admit(WriteKind::Claim(Epoch(7)), None),
            Ok(()),
            "the same owner connects again"
        );
        assert_eq!(fence.admit(WriteKind::Plain, Some(Epoch(7))), Ok(()));
        assert_eq!(
            fence.admit(WriteKind::Plain, None),
            Err(Exception::ServerDeviceFailure)
        );
        assert_eq!(fence.admit(WriteKind::Claim(Epoch(8)), None), Ok(()));
        assert_eq!(
            fence.admit(WriteKind::Claim(Epoch(7)), None),
            Err(Exception::IllegalDataValue)
        );
        assert_eq!(
            fence.admit(WriteKind::Plain, Some(Epoch(7))),
            Err(Exception::ServerDeviceFailure)
        );
        assert_eq!(
            fence.registers(),
            (FENCE_REGISTER, RawData::Words(vec![0, 8]))
        );
    }

    #[test]
    fn record_mode_refuses_nothing_and_keeps_the_newest_epoch() {
        let mut fence = Fence::new(FENCE_REGISTER, FenceMode::Record);
        for (kind, claimed) in [
            (WriteKind::Claim(Epoch(8)), None),
            (WriteKind::Claim(Epoch(7)), None),
            (WriteKind::Plain, Some(7)),
            (WriteKind::Plain, None),
        ] {
            assert_eq!(fence.admit(kind, claimed.map(Epoch)), Ok(()));
        }
        assert_eq!(fence.registers().1, RawData::Words(vec![0, 8]));
    }

    #[test]
    fn only_a_write_of_exactly_both_registers_is_a_claim() {
        let fence = Fence::new(FENCE_REGISTER, FenceMode::Enforce);
        let kind = |(first, data): (Register, RawData)| fence.classify_write(first, &data);
        assert_eq!(
            kind(write(100, &[1, 2])),
            Ok(WriteKind::Claim(Epoch(0x1_0002)))
        );
        for overlapping in [
            write(99, &[1, 2]),
            write(101, &[1]),
            write(100, &[1]),
            write(99, &[1; 9]),
            write(100, &[1; 3]),
        ] {
            assert_eq!(
                kind(overlapping.clone()),
                Err(Exception::IllegalDataAddress),
                "{overlapping:?}"
            );
        }
        for outside_fence in [write(98, &[1, 2]), write(102, &[1]), write(0, &[1])] {
            assert_eq!(
                kind(outside_fence.clone()),
                Ok(WriteKind::Plain),
                "{outside_fence:?}"
            );
        }
        let coils = (
            Register {
                table: Table::Coil,
                address: 100,
            },
            RawData::Bits(vec![true; 2]),
        );
        assert_eq!(kind(coils), Ok(WriteKind::Plain));
    }
}
