//! Chooses the function codes for a write, and interprets the responses.
//!
//! | data | `auto` | `single` | `multiple` |
//! |---|---|---|---|
//! | one coil or register | 5 or 6; after exception 1 the other function, which is remembered | 5 or 6 | 15 or 16 |
//! | several registers | 16 | 6 for each | 16 |
//! | bits of a register | 22; or 3, and then as one register | the same | the same |
//!
//! Exception 1 proves that the device did nothing, so a second frame does not repeat the write.
//! Several registers are written one by one only if that is configured, because the device holds
//! half of the new number in between. The guard is called before every frame.

use super::client::Reply;
use super::{Exception, ModbusClient, RawData, Span, UnitTarget};
use crate::driver::{DriverError, NotSentReason, TransientCause, WriteError};
use crate::send_permit::SendPermit;
use labkeeper_model::site::{Register, Table, WriteFunctions};
use std::borrow::Cow;
use std::sync::Arc;
use tokio_modbus::{Request, Response};

/// The maximum number of registers in one write (Modbus V1.1b3, 6.12).
const REGISTERS_MAX: usize = 123;

/// The write functions to use for one device.
#[derive(Clone, Copy, Debug)]
pub(super) struct FunctionChoice {
    configured: WriteFunctions,
    /// Whether a single register (index 0) and a single coil (index 1) are written with the "write
    /// multiple" function.
    use_multiple: [bool; 2],
}

impl FunctionChoice {
    pub(super) fn new(configured: WriteFunctions) -> Self {
        Self {
            configured,
            use_multiple: [configured == WriteFunctions::Multiple; 2],
        }
    }
}

/// Performs one write, which may take several frames.
pub(super) struct Writer<'w> {
    pub(super) client: &'w mut ModbusClient,
    pub(super) target: UnitTarget,
    pub(super) functions: &'w mut FunctionChoice,
    pub(super) permit: &'w Arc<SendPermit>,
}

/// The reason why a frame was not confirmed.
enum FrameError {
    /// The device does not support the function.
    UnsupportedFunction(String),
    Other(WriteError),
}

impl FrameError {
    fn with_remedy(self, remedy: &str) -> WriteError {
        match self {
            Self::UnsupportedFunction(cause) => WriteError::Refused(DriverError::Refused {
                narrower_may_work: false,
                message: format!("{cause}; {remedy}"),
            }),
            Self::Other(error) => error,
        }
    }
}

impl Writer<'_> {
    /// Writes consecutive coils or registers.
    pub(super) async fn write_data(
        &mut self,
        first: Register,
        data: &RawData,
    ) -> Result<(), WriteError> {
        match data {
            _ if data.len() == 1 => self.write_one(first, data).await,
            RawData::Words(words) if self.functions.configured == WriteFunctions::Single => {
                self.write_one_by_one(first, words).await
            }
            _ => {
                let request = build_request(first, data, true)?;
                let sent = self.send_frame(first, request).await;
                sent.map_err(|failure| {
                    failure.with_remedy(
                        r#"if it accepts only one register at a time, set modbus.write = "single""#,
                    )
                })
            }
        }
    }

    /// Changes some bits of a register with function 22 (mask write).
    pub(super) async fn write_masked(
        &mut self,
        register: Register,
        mask: u16,
        bits: u16,
    ) -> Result<(), WriteError> {
        // The device keeps the bits that are set in the request's first mask.
        let request = Request::MaskWriteRegister(register.address, !mask, bits);
        let sent = self.send_frame(register, request).await;
        sent.map_err(|failure| {
            failure.with_remedy(
                "if no other client writes this register, set read_modify_write = true for the tag",
            )
        })
    }

    /// Reads a register, and writes it back with some bits changed.
    pub(super) async fn read_modify_write(
        &mut self,
        first: Register,
        mask: u16,
        bits: u16,
    ) -> Result<(), WriteError> {
        let read_failed = |error: DriverError| {
            if error.device_responded() {
                WriteError::Refused(error)
            } else {
                WriteError::NotSent(error.into())
            }
        };

        let current = self
            .client
            .read(self.target, Span { first, count: 1 })
            .await
            .map_err(read_failed)?;

        let changed = current
            .words(0, 1)
            .into_iter()
            .flatten()
            .map(|word| word & !mask | bits)
            .collect();
        self.write_one(first, &RawData::Words(changed)).await
    }

    async fn write_one(&mut self, first: Register, data: &RawData) -> Result<(), WriteError> {
        let table = usize::from(first.table.is_bits());
        let use_multiple = self.functions.use_multiple[table];

        let request = build_request(first, data, use_multiple)?;
        let message = match self.send_frame(first, request).await {
            Err(FrameError::UnsupportedFunction(cause))
                if self.functions.configured == WriteFunctions::Auto =>
            {
                cause
            }
            sent => return sent.map_err(|failure| failure.with_remedy("check modbus.write")),
        };

        // The device has done nothing, so try the other function.
        let request = build_request(first, data, !use_multiple)?;
        let sent = self.send_frame(first, request).await;
        if !matches!(sent, Err(FrameError::UnsupportedFunction(_))) {
            self.functions.use_multiple[table] = !use_multiple;
        }

        match sent {
            // The only frame that was sent was refused, so the caller may retry.
            Err(FrameError::Other(WriteError::NotSent(_))) => {
                Err(WriteError::Refused(DriverError::Transient {
                    cause: TransientCause::Busy,
                    message,
                }))
            }
            sent => sent.map_err(|failure| {
                failure.with_remedy("it rejects the other function too: is it write-protected?")
            }),
        }
    }

    async fn write_one_by_one(&mut self, first: Register, words: &[u16]) -> Result<(), WriteError> {
        for (done, (address, word)) in (first.address..=u16::MAX).zip(words).enumerate() {
            let data = RawData::Words(vec![*word]);
            match self.write_one(Register { address, ..first }, &data).await {
                Ok(()) => {}
                Err(error) if done == 0 => return Err(error),
                // The device holds a part of the new value, whatever became of this frame.
                Err(error) => {
                    return Err(WriteError::MayHaveReached(DriverError::protocol(format!(
                        "{done} of {} registers were written; then {error}",
                        words.len()
                    ))));
                }
            }
        }
        Ok(())
    }

    async fn send_frame(
        &mut self,
        first: Register,
        request: Request<'_>,
    ) -> Result<(), FrameError> {
        let unit = self.target.unit_id;
        let function = request.function_code().value();
        let permit = self.permit;
        let describe_request = || format!("write {first} of unit {unit} with function {function}");
        let not_sent = |reason| FrameError::Other(WriteError::NotSent(reason));

        if self.client.may_mistake_echo(function) {
            // Any response, including an exception, shows whether the line echoes.
            let span = Span { first, count: 1 };
            if let Err(error) = self.client.read(self.target, span).await
                && !error.device_responded()
            {
                return Err(not_sent(error.into()));
            }
        }

        let outcome = self
            .client
            .call(
                self.target,
                request.clone(),
                Some(permit),
                &describe_request,
            )
            .await;
        let error = match outcome {
            Ok(Reply::Response(response)) if is_confirmed(&request, &response) => return Ok(()),
            // The device accepted the write and is still processing it. The readback shows when it
            // is done.
            Ok(Reply::Exception(Exception::Acknowledge)) => return Ok(()),
            Ok(Reply::Response(_)) => self.client.reject_response(&describe_request),
            Ok(Reply::Exception(exception @ Exception::IllegalFunction)) => {
                return Err(FrameError::UnsupportedFunction(format!(
                    "{}: {exception}",
                    describe_request()
                )));
            }
            Ok(Reply::Exception(exception)) => exception.into_error(&describe_request()),
            Ok(Reply::NotSent) => {
                return Err(not_sent(NotSentReason::Guard(
                    permit.refusal().unwrap_or_default().to_owned(),
                )));
            }
            Err(error) => error,
        };

        Err(if permit.was_sent() {
            FrameError::Other(WriteError::after_sending(error))
        } else {
            not_sent(error.into())
        })
    }
}

/// Builds the request that writes `data`.
fn build_request(
    first: Register,
    data: &RawData,
    use_multiple: bool,
) -> Result<Request<'_>, WriteError> {
    let address = first.address;
    Ok(match (first.table, data, data.len()) {
        (Table::Coil, RawData::Bits(bits), 1) if !use_multiple => {
            Request::WriteSingleCoil(address, bits[0])
        }
        (Table::Coil, RawData::Bits(bits), 1) => {
            Request::WriteMultipleCoils(address, Cow::Borrowed(bits))
        }
        (Table::Holding, RawData::Words(words), 1) if !use_multiple => {
            Request::WriteSingleRegister(address, words[0])
        }
        (Table::Holding, RawData::Words(words), 1..=REGISTERS_MAX) => {
            Request::WriteMultipleRegisters(address, Cow::Borrowed(words))
        }
        (.., count) => {
            return Err(WriteError::NotSent(NotSentReason::Unencodable(format!(
                "no Modbus function writes {count} such values to {first}"
            ))));
        }
    })
}

/// Returns whether a response confirms a write, which it does by naming the written addresses. The
/// value in the response to a single write is not compared. A device that clamps a setpoint to its
/// own limits returns the clamped value, and has still accepted the write.
fn is_confirmed(request: &Request<'_>, response: &Response) -> bool {
    match (request, response) {
        (Request::WriteSingleCoil(address, _), Response::WriteSingleCoil(at, _))
        | (Request::MaskWriteRegister(address, ..), Response::MaskWriteRegister(at, ..))
        | (Request::WriteSingleRegister(address, _), Response::WriteSingleRegister(at, _)) => {
            address == at
        }
        (Request::WriteMultipleCoils(address, bits), Response::WriteMultipleCoils(at, count)) => {
            address == at && bits.len() == usize::from(*count)
        }
        (
            Request::WriteMultipleRegisters(address, words),
            Response::WriteMultipleRegisters(at, count),
        ) => address == at && words.len() == usize::from(*count),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(table: Table) -> Register {
        Register { table, address: 7 }
    }

    #[test]
    fn function_code_depends_on_the_table_and_the_count() {
        let function = |table, data, use_multiple| {
            build_request(at(table), &data, use_multiple)
                .ok()
                .map(|request| request.function_code().value())
        };
        assert_eq!(
            function(Table::Coil, RawData::Bits(vec![true]), false),
            Some(5)
        );
        assert_eq!(
            function(Table::Holding, RawData::Words(vec![1]), false),
            Some(6)
        );
        assert_eq!(
            function(Table::Coil, RawData::Bits(vec![true]), true),
            Some(15)
        );
        assert_eq!(
            function(Table::Holding, RawData::Words(vec![1, 2]), false),
            Some(16)
        );
    }

    #[test]
    fn write_is_confirmed_by_its_address_regardless_of_the_value() {
        let one = Request::WriteSingleRegister(7, 500);
        assert!(is_confirmed(&one, &Response::WriteSingleRegister(7, 500)));
        assert!(
            is_confirmed(&one, &Response::WriteSingleRegister(7, 100)),
            "clamped by the device"
        );
        assert!(
            !is_confirmed(&one, &Response::WriteSingleRegister(8, 500)),
            "wrong register"
        );
        let two = Request::WriteMultipleRegisters(7, vec![1, 2].into());
        assert!(is_confirmed(&two, &Response::WriteMultipleRegisters(7, 2)));
        assert!(
            !is_confirmed(&two, &Response::WriteMultipleRegisters(7, 1)),
            "wrong count"
        );
    }

    #[test]
    fn unwritable_data_produces_no_request() {
        for (table, data) in [
            (Table::Input, RawData::Words(vec![1])),
            (Table::Discrete, RawData::Bits(vec![true])),
            (Table::Coil, RawData::Words(vec![1])),
            (Table::Holding, RawData::Words(vec![])),
            (Table::Holding, RawData::Words(vec![0; 124])),
        ] {
            assert_eq!(build_request(at(table), &data, false).ok(), None);
        }
    }
}
