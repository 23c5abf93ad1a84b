//! The kinds of storage faults, and of obstacles to serving, that the boards of a cluster gossip about
//! themselves.

use minicbor::{Decode, Decoder, Encode, Encoder, decode, encode};

use super::keyword::keywords;

keywords! {
    /// What is wrong with a board. A *fault* concerns its storage, and an *obstacle* keeps it from serving.
    pub enum FaultKind {
        DiskFull = "disk-full",
        ReadOnly = "read-only",
        WriteFailed = "write-failed",
        BaseFull = "base-full",
        DiskHangs = "disk-hangs",
        /// The storage has lost data, but the board can still write, and so still keeps a copy of the log.
        Degraded = "degraded",
        /// The board cannot serve, because its test connection to a broker fails.
        NoBroker = "no-broker",
        /// The board cannot serve, because its test request to a function endpoint fails, or a program does
        /// not run.
        NoFunctions = "no-functions",
        /// The board is unfit to serve, because the calls of functions failed when it was last active.
        FunctionsFail = "functions-fail",
        /// The board cannot serve, because its copy of the data is damaged.
        Damaged = "damaged",
    }
}

/// Encodes the kind for gossip as its keyword string, as in JSON.
impl<C> Encode<C> for FaultKind {
    fn encode<W: encode::Write>(
        &self,
        encoder: &mut Encoder<W>,
        _: &mut C,
    ) -> Result<(), encode::Error<W::Error>> {
        encoder.str(self.as_str())?.ok()
    }
}

impl<'b, C> Decode<'b, C> for FaultKind {
    fn decode(decoder: &mut Decoder<'b>, _: &mut C) -> Result<Self, decode::Error> {
        decoder.str().map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::value::to_cbor;

    #[test]
    fn a_kind_is_gossiped_as_its_keyword_even_if_it_is_unknown() {
        for (kind, word) in
            [(FaultKind::DiskFull, "disk-full"), (FaultKind::Unknown("later".to_owned()), "later")]
        {
            let bytes = to_cbor(&word.to_owned());
            assert_eq!(to_cbor(&kind), bytes);
            assert_eq!(minicbor::decode::<FaultKind>(&bytes).unwrap(), kind);
        }
    }
}
