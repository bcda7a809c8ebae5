//! The codec of all gRPC services: protobuf, with small buffers.
//!
//! Each stream keeps a buffer in each direction for as long as it is open. A node has a stream for
//! every viewer, and most messages are short. Buffers grow for longer messages.

use core::marker::PhantomData;

use prost::Message;
use prost::bytes::Buf as _;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder};
use tonic_prost::{ProstCodec, ProstDecoder, ProstEncoder};

use crate::decoding_cost::is_excessive;

/// The initial size of a buffer, in bytes. Tonic's default is 8 KiB.
const BUFFER_SIZE: usize = 1_024;
/// A stream sends what it has encoded once it has this many bytes. This is tonic's default.
const YIELD_THRESHOLD: usize = 32 * 1_024;

/// Encodes `T` and decodes `U`.
#[derive(Debug, Clone)]
pub struct SmallBufferCodec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for SmallBufferCodec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T, U> Codec for SmallBufferCodec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = BoundedDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstCodec::<T, U>::raw_encoder(BufferSettings::new(BUFFER_SIZE, YIELD_THRESHOLD))
    }

    fn decoder(&mut self) -> Self::Decoder {
        let buffers = BufferSettings::new(BUFFER_SIZE, YIELD_THRESHOLD);
        BoundedDecoder(ProstCodec::<T, U>::raw_decoder(buffers))
    }
}

/// Refuses a viewer's message that would take far more memory than any valid one.
#[derive(Debug)]
pub struct BoundedDecoder<U>(ProstDecoder<U>);

impl<U: Message + Default + 'static> Decoder for BoundedDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        // Tonic keeps a message in one piece, so its first chunk is all of it.
        if is_excessive::<U>(buffer.chunk()) {
            return Err(Status::invalid_argument("the message's lists have too many entries"));
        }
        self.0.decode(buffer)
    }

    fn buffer_settings(&self) -> BufferSettings {
        self.0.buffer_settings()
    }
}
