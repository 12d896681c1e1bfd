//! Passes messages through tonic without their types.
//!
//! tonic's clients and servers are generic over their messages, so each call would get its own copy
//! of them. With [`ErasedCodec`], all calls share one copy. The price is one allocation for each
//! message. prost still reads and writes tonic's buffers directly, so no content is copied.

use crate::codec::{SmallBufferCodec, buffer_settings};
use bytes::Bytes;
use prost::{DecodeError, Message};
use std::any::Any;
use tonic::client::{Grpc, GrpcService};
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Body, StdError};
use tonic::{Request, Response, Status};

/// A request or a response of any type.
pub struct AnyMessage(Box<dyn Any + Send + Sync>);

impl AnyMessage {
    /// Erases the type of `message`.
    pub fn new<M: Send + Sync + 'static>(message: M) -> Self {
        Self(Box::new(message))
    }

    /// Returns the message with its type.
    ///
    /// # Panics
    /// Panics if the message is not an `M`. To rule that out, choose the code that erases a message
    /// and the code that restores it in one generic function.
    pub fn into_typed<M: 'static>(self) -> M {
        let message = self.0.downcast();
        *message.expect("both sides of the erasure have the same type parameter")
    }
}

/// Behaves like [`SmallBufferCodec`], but has the same type for all calls.
#[derive(Clone, Copy)]
pub struct ErasedCodec {
    encode: fn(AnyMessage, &mut EncodeBuf<'_>),
    decode: fn(&mut DecodeBuf<'_>) -> Result<AnyMessage, DecodeError>,
}

impl ErasedCodec {
    /// Returns a codec that encodes `Sent` and decodes `Received`.
    pub fn new<Sent, Received>() -> Self
    where
        Sent: Message + 'static,
        Received: Message + Default + 'static,
    {
        Self {
            encode: encode::<Sent>,
            decode: decode::<Received>,
        }
    }
}

fn encode<M: Message + 'static>(message: AnyMessage, buffer: &mut EncodeBuf<'_>) {
    let message: M = message.into_typed();
    message.encode(buffer).expect("the buffer grows as needed");
}

fn decode<M: Message + Default + 'static>(
    buffer: &mut DecodeBuf<'_>,
) -> Result<AnyMessage, DecodeError> {
    M::decode(buffer).map(AnyMessage::new)
}

impl Codec for ErasedCodec {
    type Encode = AnyMessage;
    type Decode = AnyMessage;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for ErasedCodec {
    type Item = AnyMessage;
    type Error = Status;

    fn encode(&mut self, message: AnyMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        (self.encode)(message, buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}

impl Decoder for ErasedCodec {
    type Item = AnyMessage;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<AnyMessage>, Status> {
        match (self.decode)(buffer) {
            Ok(message) => Ok(Some(message)),
            // gRPC prescribes this code for a message that cannot be parsed.
            Err(error) => Err(Status::internal(error.to_string())),
        }
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}

/// Makes a call with one request and one response. The generated clients use it in place of
/// [`Grpc::unary`] (see `build.rs`), so it takes the same arguments.
pub(crate) async fn unary<Channel, Sent, Received>(
    client: &mut Grpc<Channel>,
    request: Request<Sent>,
    path: PathAndQuery,
    _typed_codec: SmallBufferCodec<Sent, Received>,
) -> Result<Response<Received>, Status>
where
    Channel: GrpcService<tonic::body::Body>,
    Channel::ResponseBody: Body<Data = Bytes> + Send + 'static,
    <Channel::ResponseBody as Body>::Error: Into<StdError>,
    Sent: Message + 'static,
    Received: Message + Default + 'static,
{
    let codec = ErasedCodec::new::<Sent, Received>();
    let request = request.map(AnyMessage::new);

    let response = client.unary(request, path, codec).await?;
    Ok(response.map(AnyMessage::into_typed))
}
