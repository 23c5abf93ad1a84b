//! Lets other CBOR formats embed messages, states, addresses and values in their stored layout.
//!
//! `Address` and `TypedValue` are part of the public API, so they get modules for `#[cbor(with)]` instead of
//! minicbor's traits.

use minicbor::encode::Write;
use minicbor::{Decode, Decoder, Encode, Encoder, decode, encode};

use super::{AddressOnDisk, Envelope, EnvelopeOnDisk, StateOnDisk, StateValue};
use crate::value::{Address, TypedValue};

type EncodeResult<W> = Result<(), encode::Error<<W as Write>::Error>>;

impl<C> Encode<C> for Envelope {
    fn encode<W: Write>(&self, encoder: &mut Encoder<W>, context: &mut C) -> EncodeResult<W> {
        EnvelopeOnDisk::from(self).encode(encoder, context)
    }
}

impl<C> Decode<'_, C> for Envelope {
    fn decode(decoder: &mut Decoder<'_>, context: &mut C) -> Result<Self, decode::Error> {
        EnvelopeOnDisk::decode(decoder, context)?.into_envelope().ok_or_else(invalid_address)
    }
}

impl<C> Encode<C> for StateValue {
    fn encode<W: Write>(&self, encoder: &mut Encoder<W>, context: &mut C) -> EncodeResult<W> {
        StateOnDisk::from(self).encode(encoder, context)
    }
}

impl<C> Decode<'_, C> for StateValue {
    fn decode(decoder: &mut Decoder<'_>, context: &mut C) -> Result<Self, decode::Error> {
        Ok(StateOnDisk::decode(decoder, context)?.into_value())
    }
}

pub(crate) mod address {
    use super::*;

    pub(crate) fn encode<C, W: Write>(
        address: &Address,
        encoder: &mut Encoder<W>,
        context: &mut C,
    ) -> EncodeResult<W> {
        AddressOnDisk::from(address).encode(encoder, context)
    }

    pub(crate) fn decode<C>(decoder: &mut Decoder<'_>, context: &mut C) -> Result<Address, decode::Error> {
        AddressOnDisk::decode(decoder, context)?.into_address().ok_or_else(invalid_address)
    }
}

pub(crate) mod value {
    use super::*;

    pub(crate) fn encode<C, W: Write>(
        value: &TypedValue,
        encoder: &mut Encoder<W>,
        context: &mut C,
    ) -> EncodeResult<W> {
        Envelope::new(None, value.clone(), None).encode(encoder, context)
    }

    pub(crate) fn decode<C>(decoder: &mut Decoder<'_>, context: &mut C) -> Result<TypedValue, decode::Error> {
        Ok(Envelope::decode(decoder, context)?.value)
    }
}

fn invalid_address() -> decode::Error {
    decode::Error::message("invalid address")
}
