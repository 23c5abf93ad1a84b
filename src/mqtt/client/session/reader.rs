//! Cuts the bytes of one connection into packets, skips oversized payloads, and resolves topic aliases.

use bytes::{Buf, BytesMut};
use smol_str::SmolStr;

use super::TOPIC_ALIAS_MAXIMUM;
use super::held_publishes::IncomingPublish;
use crate::codec::{self, CodecError, Packet, Publish, PublishHead};
use crate::config::SessionConfig;

#[derive(Debug, Default)]
pub(super) struct PacketReader {
    input: BytesMut,
    /// The oversized PUBLISH whose payload is being skipped.
    skipping: Option<PublishHead>,
    aliases: Vec<Option<SmolStr>>,
    /// The topic of the last PUBLISH. If the next has the same topic, it shares this string and saves an
    /// allocation.
    last_topic: SmolStr,
}

impl PacketReader {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
    }

    /// Returns the next packet, if all of it has arrived.
    #[inline]
    pub(super) fn read(&mut self, config: &SessionConfig) -> Result<Option<Packet>, CodecError> {
        codec::read(&mut self.input, config.broker.protocol, config.packet_bytes_max)
    }

    /// Whether bytes have arrived that [`read`](Self::read) has not returned as a packet.
    pub(super) fn has_bytes(&self) -> bool {
        !self.input.is_empty() || self.is_skipping()
    }

    pub(super) fn is_publish_next(&self) -> bool {
        self.input.first().is_some_and(|kind| kind >> 4 == PUBLISH)
    }

    /// Begins to skip the next packet, an oversized PUBLISH. Returns whether its head has arrived.
    pub(super) fn begin_skip(&mut self, config: &SessionConfig) -> Result<bool, CodecError> {
        self.skipping =
            codec::read_publish_head(&mut self.input, config.broker.protocol, config.packet_bytes_max)?;
        Ok(self.is_skipping())
    }

    pub(super) fn is_skipping(&self) -> bool {
        self.skipping.is_some()
    }

    /// Skips the received part of an oversized payload. At its end, returns the PUBLISH.
    pub(super) fn skip(&mut self) -> Option<IncomingPublish> {
        let head = self.skipping.as_mut()?;
        let skipped = head.left.min(self.input.len());
        self.input.advance(skipped);
        head.left -= skipped;
        let head = self.skipping.take_if(|head| head.left == 0)?;
        Some(IncomingPublish { publish: head.publish, oversize: Some(head.bytes) })
    }

    /// Returns the topic name, resolving an alias. Returns `None` if the broker violated the protocol.
    pub(super) fn topic_of(&mut self, publish: &Publish) -> Option<SmolStr> {
        let name = std::str::from_utf8(&publish.topic).ok().filter(|name| !name.is_empty());
        let named = name.map(|name| {
            if self.last_topic != name {
                self.last_topic = name.into();
            }
            self.last_topic.clone()
        });
        let Some(alias) = publish.alias else { return named };
        self.aliases.resize(usize::from(TOPIC_ALIAS_MAXIMUM), None);
        let slot = self.aliases.get_mut(usize::from(alias).checked_sub(1)?)?;
        *slot = named.or(slot.take());
        slot.clone()
    }

    /// Forgets all that belongs to the connection that has ended.
    pub(super) fn clear(&mut self) {
        self.input.clear();
        self.skipping = None;
        self.aliases.clear();
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.input.len()
    }
}

/// The packet type of PUBLISH, in the high four bits of the first byte.
const PUBLISH: u8 = 3;
