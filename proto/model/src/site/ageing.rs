//! Says whether the readings of a tag show that their source has died. Each driver's descriptor
//! gives this property, and the warnings about interlocks use it.

/// How the readings of a tag age, before the keys `max_age` and `alive` are applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ageing {
    /// Each poll asks the source of the value. A dead source gives no reading.
    Polled,
    /// The source sends its values, and the driver learns when it stops.
    Watched,
    /// Each poll asks a server for the value that it has stored. The server still answers when
    /// nothing updates that value.
    Cached,
    /// The source sends its values, and each poll repeats the last one.
    Pushed,
    /// Like [`Self::Pushed`], but through a broker. The broker could report the death of the
    /// source, if the device had the key `online`.
    Brokered,
    /// A formula, whose result ages with its inputs.
    Computed,
}
