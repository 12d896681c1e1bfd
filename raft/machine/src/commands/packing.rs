//! Packs a setpoint command into a few bytes. The bytes stay in this process's memory, so their
//! layout may change in any version.

use crate::state::{ActionCall, CommandKind, TagCommand};
use labkeeper_model::{
    CommandId, CommandState, Epoch, ErrorCode, Message, NodeId, Revision, TagPath, Timestamp, Value,
};

/// Packs the fields that a setpoint uses. The first 16 bytes are the id.
pub(super) fn pack(record: &TagCommand) -> Vec<u8> {
    // Enough for a typical command. The buffer grows for longer ones.
    let mut out = Writer(Vec::with_capacity(256));

    out.0.extend(record.id.0);
    out.signed(record.deadline.0);
    out.text(record.tag.as_str());
    out.value(&record.requested);
    out.optional(record.accepted.as_ref(), Writer::value);
    out.number(record.revision.0);
    out.optional(
        record.expected_revision.map(|revision| revision.0),
        Writer::number,
    );
    out.text(&record.actor);
    out.text(&record.reason);
    out.number(record.log_index);

    out.steps(&record.steps, record.deadline);
    out.optional(record.error.as_ref(), |out, (code, message)| {
        out.number(code.number().into());
        out.variant(message.has_id().into())
            .text(message.as_stored());
    });
    out.optional(record.owner.map(|owner| owner.0), Writer::number);
    out.optional(record.ramp_per_s, Writer::float);
    out.optional(record.probe_before.as_ref(), Writer::value);
    out.optional(record.dispatched_epoch.map(|epoch| epoch.0), Writer::number);

    out.0
}

/// Reverses [`pack`]. The fields are read in the order in which they are listed.
pub(super) fn unpack(bytes: &[u8]) -> Option<TagCommand> {
    let (id, rest) = bytes.split_first_chunk::<16>()?;
    let mut input = Reader(rest);
    let deadline = Timestamp(input.signed()?);

    Some(TagCommand {
        id: CommandId(*id),
        deadline,
        tag: TagPath::parse(input.text()?).ok()?,
        requested: input.value()?,
        accepted: input.optional(Reader::value)?,
        revision: Revision(input.number()?),
        expected_revision: input.optional(Reader::number)?.map(Revision),
        actor: input.text()?.to_owned(),
        reason: input.text()?.to_owned(),
        log_index: input.number()?,
        steps: input.steps(deadline)?,
        error: input.optional(Reader::error)?,
        owner: input.optional(Reader::number)?.map(NodeId),
        ramp_per_s: input.optional(Reader::float)?,
        probe_before: input.optional(Reader::value)?,
        dispatched_epoch: input.optional(Reader::number)?.map(Epoch),
        kind: CommandKind::Setpoint,
        call: ActionCall::default(),
    })
}

struct Writer(Vec<u8>);

impl Writer {
    /// Writes seven bits per byte, lowest first. The eighth bit means that more follow.
    fn number(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.0.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.0.push(number as u8);
    }

    /// Uses the zigzag encoding, so that small negative numbers are short.
    fn signed(&mut self, number: i64) {
        self.number(((number << 1) ^ (number >> 63)).cast_unsigned());
    }

    /// The last bytes of a round number are zero, so swapping the bytes makes it short.
    fn float(&mut self, number: f64) {
        self.number(number.to_bits().swap_bytes());
    }

    fn text(&mut self, text: &str) {
        self.number(text.len() as u64);
        self.0.extend(text.as_bytes());
    }

    fn variant(&mut self, variant: u8) -> &mut Self {
        self.0.push(variant);
        self
    }

    fn optional<T>(&mut self, item: Option<T>, write: impl FnOnce(&mut Self, T)) {
        match item {
            None => self.0.push(0),
            Some(item) => write(self.variant(1), item),
        }
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Bool(flag) => self.variant(0).number(u64::from(*flag)),
            Value::I64(number) => self.variant(1).signed(*number),
            Value::U64(number) => self.variant(2).number(*number),
            Value::F64(number) => self.variant(3).float(*number),
            Value::Text(text) => self.variant(4).text(text),
        }
    }

    /// Writes each time as its difference from the previous one.
    fn steps(&mut self, steps: &[(CommandState, Timestamp)], mut previous: Timestamp) {
        self.number(steps.len() as u64);
        for &(state, time) in steps {
            self.variant(state as u8)
                .signed(time.0.wrapping_sub(previous.0));
            previous = time;
        }
    }
}

/// Each method returns `None` if the bytes are not what [`Writer`] writes.
struct Reader<'b>(&'b [u8]);

impl<'b> Reader<'b> {
    fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    fn signed(&mut self) -> Option<i64> {
        let number = self.number()?;
        Some(((number >> 1) ^ (number & 1).wrapping_neg()).cast_signed())
    }

    fn float(&mut self) -> Option<f64> {
        Some(f64::from_bits(self.number()?.swap_bytes()))
    }

    fn text(&mut self) -> Option<&'b str> {
        let length = usize::try_from(self.number()?).ok()?;
        std::str::from_utf8(self.0.split_off(..length)?).ok()
    }

    fn optional<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<Option<T>> {
        if self.byte()? == 0 {
            Some(None)
        } else {
            read(self).map(Some)
        }
    }

    fn value(&mut self) -> Option<Value> {
        Some(match self.byte()? {
            0 => Value::Bool(self.number()? != 0),
            1 => Value::I64(self.signed()?),
            2 => Value::U64(self.number()?),
            3 => Value::F64(self.float()?),
            4 => Value::Text(self.text()?.to_owned()),
            _ => return None,
        })
    }

    fn steps(&mut self, mut time: Timestamp) -> Option<Vec<(CommandState, Timestamp)>> {
        let mut steps = Vec::new();
        for _ in 0..self.number()? {
            let variant = self.byte()?;
            time = Timestamp(time.0.wrapping_add(self.signed()?));
            let state = CommandState::ALL
                .into_iter()
                .find(|state| *state as u8 == variant)?;
            steps.push((state, time));
        }
        Some(steps)
    }

    fn error(&mut self) -> Option<(ErrorCode, Message)> {
        let code = ErrorCode::from_number(u16::try_from(self.number()?).ok()?)?;
        let has_id = self.byte()? != 0;
        Some((code, Message::from_stored(self.text()?.to_owned(), has_id)))
    }
}
