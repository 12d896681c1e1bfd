//! Server-side framing of requests and responses: the Modbus TCP header, or the unit and checksum
//! of RTU.

use crate::modbus::Framing;
use crate::modbus::mbap::{HEADER_LEN, Header};
use crc::{CRC_16_MODBUS, Crc};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt};

static CHECKSUM: Crc<u16> = Crc::<u16>::new(&CRC_16_MODBUS);

/// Reads the next request, and fails if the bytes are not a valid frame. An RTU request gets
/// transaction number 0.
pub(super) async fn read(
    reader: &mut (impl AsyncRead + Unpin),
    framing: Framing,
) -> io::Result<(Header, Vec<u8>)> {
    let mut head = [0; HEADER_LEN];
    reader.read_exact(&mut head).await?;
    if framing == Framing::Tcp {
        let header = Header::parse(&head).ok_or(io::ErrorKind::InvalidData)?;
        let mut pdu = vec![0; header.pdu_len];
        reader.read_exact(&mut pdu).await?;
        return Ok((header, pdu));
    }
    // A TCP stream has no gaps between frames, so the function code determines the length. The
    // shortest frame has eight bytes.
    let pdu_len = match head[1] {
        15 | 16 => 6 + usize::from(head[6]),
        22 => 7,
        _ => 5,
    };
    let mut frame = head.to_vec();
    frame.resize(1 + pdu_len + 2, 0);
    reader.read_exact(&mut frame[HEADER_LEN..]).await?;
    // The checksum of a frame that includes its own checksum is zero.
    if CHECKSUM.checksum(&frame) != 0 {
        return Err(io::ErrorKind::InvalidData.into());
    }
    Ok((
        Header {
            transaction: 0,
            unit: head[0],
            pdu_len,
        },
        frame[1..=pdu_len].to_vec(),
    ))
}

/// Builds the frame of a response.
pub(super) fn encode(pdu: &[u8], header: Header, framing: Framing) -> Vec<u8> {
    if framing == Framing::Tcp {
        return [
            &Header {
                pdu_len: pdu.len(),
                ..header
            }
            .to_bytes(),
            pdu,
        ]
        .concat();
    }
    let mut frame = [&[header.unit], pdu].concat();
    frame.extend(CHECKSUM.checksum(&frame).to_le_bytes());
    frame
}
