//! Decodes a request to plan or apply a site, but leaves its configuration encoded. The
//! configuration is then decoded one device at a time.

use prost::bytes::{Buf, BufMut};
use prost::encoding::{self, DecodeContext, WireType};
use prost::{DecodeError, Message};

/// The field number of `site` in `PlanSiteRequest` and `ApplySiteRequest`.
const SITE_FIELD: u32 = 1;

/// A request whose configuration may still be encoded. A whole `v1::Site` takes far more memory
/// than its encoding (ADR 0073).
#[derive(Debug, Default)]
pub struct SiteRequest<R> {
    pub(crate) request: R,
    /// An encoded `v1::Site`, which takes the place of the request's own.
    pub(crate) encoded_site: Option<Vec<u8>>,
}

impl<R> SiteRequest<R> {
    pub const fn decoded(request: R) -> Self {
        Self {
            request,
            encoded_site: None,
        }
    }
}

impl<R: Message> Message for SiteRequest<R> {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        if let Some(site) = &self.encoded_site {
            encoding::bytes::encode(SITE_FIELD, site, buf);
        }
        self.request.encode_raw(buf);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Result<(), DecodeError> {
        if tag != SITE_FIELD {
            return self.request.merge_field(tag, wire_type, buf, ctx);
        }

        // Protobuf merges the occurrences of a message field, which is the same as concatenating
        // them.
        let mut occurrence = prost::bytes::Bytes::new();
        encoding::bytes::merge(wire_type, &mut occurrence, buf, ctx)?;
        self.encoded_site
            .get_or_insert_default()
            .extend_from_slice(&occurrence);
        Ok(())
    }

    fn encoded_len(&self) -> usize {
        self.encoded_site
            .as_ref()
            .map_or(0, |site| encoding::bytes::encoded_len(SITE_FIELD, site))
            + self.request.encoded_len()
    }

    fn clear(&mut self) {
        self.encoded_site = None;
        self.request.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_proto::v1;

    #[test]
    fn only_the_site_of_a_request_stays_encoded() {
        for site in [
            None,
            Some(v1::Site::default()),
            Some(v1::Site {
                name: "lab".into(),
                ..Default::default()
            }),
        ] {
            let sent = v1::ApplySiteRequest {
                site,
                expected_version: Some(0),
                actor: "ann".into(),
                ..Default::default()
            };
            let bytes = sent.encode_to_vec();
            let received =
                SiteRequest::<v1::ApplySiteRequest>::decode(bytes.as_slice()).expect("a request");
            assert_eq!(
                (received.encoded_len(), received.encode_to_vec()),
                (bytes.len(), bytes)
            );
            assert_eq!(
                received.encoded_site,
                sent.site.as_ref().map(Message::encode_to_vec)
            );
            assert_eq!(
                received.request,
                v1::ApplySiteRequest { site: None, ..sent }
            );
        }
    }
}
