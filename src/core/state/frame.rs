//! A frame is what one epoch commits: sorted puts and deletes in LMDB's key layout, in sections by key group.
//!
//! A worker collects its writes of an epoch in a [`FrameBuilder`] in any order, and finishes it when the
//! other workers' end-of-epoch barriers have arrived. Workers own disjoint, ascending ranges of key groups,
//! so the frame is the concatenation of their parts. Applying a frame is idempotent.
//!
//! ```text
//! section  group u16 LE │ byte length of the records u32 LE │ record …   groups ascend, each at most once
//! record   postcard (key: bytes, value: Option<bytes>)                   keys ascend; `None` is a delete
//! ```

use crate::limits::KEY_GROUPS;
use crate::state::key::{Key, group_of};
use crate::value::key_group::KeyGroup;

#[derive(Default, Debug)]
pub struct FrameBuilder {
    arena: Vec<u8>,
    records: Vec<BufferedChange>,
}

/// One put or delete in the builder's buffer, where its key is followed by its value.
#[derive(Clone, Copy, Debug)]
struct BufferedChange {
    /// The key's first eight bytes as a big-endian number, so that sorting seldom has to compare whole keys.
    head: u64,
    key_start: usize,
    value_start: usize,
    value_end: usize,
    is_delete: bool,
    /// Whether it replaces an earlier change of its key.
    is_replacement: bool,
}

impl FrameBuilder {
    /// Puts `key`; `value` appends the value's bytes.
    pub fn put(&mut self, key: &Key<'_>, value: impl FnOnce(&mut Vec<u8>)) {
        let key_start = self.arena.len();
        key.encode(&mut self.arena);
        let value_start = self.arena.len();
        value(&mut self.arena);
        let head = head_of(&self.arena[key_start..value_start]);
        self.records.push(BufferedChange {
            head,
            key_start,
            value_start,
            value_end: self.arena.len(),
            is_delete: false,
            is_replacement: false,
        });
    }

    /// Deletes `key`, which need not exist.
    pub fn delete(&mut self, key: &Key<'_>) {
        let key_start = self.arena.len();
        key.encode(&mut self.arena);
        let end = self.arena.len();
        let head = head_of(&self.arena[key_start..]);
        self.records.push(BufferedChange {
            head,
            key_start,
            value_start: end,
            value_end: end,
            is_delete: true,
            is_replacement: false,
        });
    }

    /// Puts or deletes `key`, in place of any change that the frame already has for it.
    pub fn replace(&mut self, key: &Key<'_>, value: Option<&[u8]>) {
        match value {
            Some(value) => self.put(key, |out| out.extend_from_slice(value)),
            None => self.delete(key),
        }
        if let Some(record) = self.records.last_mut() {
            record.is_replacement = true;
        }
    }

    pub fn byte_count(&self) -> usize {
        self.arena.len()
    }

    /// How many bytes [`finish`](Self::finish) appends at most.
    pub fn finished_bytes_max(&self) -> usize {
        let of_sections = SECTION_HEAD_BYTES * usize::from(KEY_GROUPS);
        self.arena.len() + of_sections + RECORD_HEAD_BYTES_MAX * self.records.len()
    }

    /// Appends the puts and deletes, in one section per key group, to `out` in key order, and empties the
    /// builder, which keeps some of its capacity. Panics if a key was written twice without `replace`.
    pub fn finish(&mut self, out: &mut Vec<u8>) {
        let Self { arena, records } = self;
        let key_of = |record: &BufferedChange| &arena[record.key_start..record.value_start];
        records.sort_unstable_by(|a, b| {
            let by_head = a.head.cmp(&b.head);
            by_head.then_with(|| key_of(a).cmp(key_of(b)).then(b.key_start.cmp(&a.key_start)))
        });
        records.dedup_by(|earlier, later| later.is_replacement && key_of(earlier) == key_of(later));

        let mut section: Option<(KeyGroup, usize)> = None;
        let mut previous: Option<&[u8]> = None;
        for record in records.iter() {
            let key = key_of(record);
            assert!(previous != Some(key), "one key twice in a frame: {:?}", Key::decode(key));
            previous = Some(key);
            let Some(group) = group_of(key) else { unreachable!("Key::encode writes a group") };
            if section.map(|(open, _)| open) != Some(group) {
                close_section(out, section);
                out.extend_from_slice(&group.number().to_le_bytes());
                out.extend_from_slice(&[0; 4]);
                section = Some((group, out.len()));
            }
            let value = (!record.is_delete).then(|| &arena[record.value_start..record.value_end]);
            encode_record(out, key, value);
        }
        close_section(out, section);
        arena.clear();
        records.clear();
        arena.shrink_to(KEPT_BYTES);
        records.shrink_to(KEPT_BYTES / size_of::<BufferedChange>());
    }
}

/// The size of a section's header: its key group and its length.
const SECTION_HEAD_BYTES: usize = 6;
/// The most bytes of a record's key length, value flag and value length.
const RECORD_HEAD_BYTES_MAX: usize = 2 + 1 + 5;

/// The most bytes of capacity that each of a builder's two buffers keeps for the next epoch.
const KEPT_BYTES: usize = 256 * 1024;

fn close_section(out: &mut [u8], section: Option<(KeyGroup, usize)>) {
    if let Some((_, start)) = section {
        let Ok(length) = u32::try_from(out.len() - start) else {
            unreachable!("an epoch is bounded far below 4 GiB")
        };
        out[start - 4..start].copy_from_slice(&length.to_le_bytes());
    }
}

pub fn encode_record(out: &mut Vec<u8>, key: &[u8], value: Option<&[u8]>) {
    // Produces postcard's encoding, but copies whole slices instead of single bytes.
    encode_bytes(out, key);
    out.push(u8::from(value.is_some()));
    if let Some(value) = value {
        encode_bytes(out, value);
    }
}

#[inline]
fn encode_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    let mut length = bytes.len();
    loop {
        let [low, ..] = length.to_le_bytes();
        length >>= 7;
        if length == 0 {
            out.push(low);
            break;
        }
        out.push(low | 0x80);
    }
    out.extend_from_slice(bytes);
}

/// Returns the first eight bytes of a key as a number, padded with zeros. If two such numbers differ, they
/// sort like their keys.
fn head_of(key: &[u8]) -> u64 {
    let mut head = [0; 8];
    let length = key.len().min(head.len());
    head[..length].copy_from_slice(&key[..length]);
    u64::from_be_bytes(head)
}

/// Calls `visit(key, value)` for every record of `sections` in order; a value of `None` is a delete.
/// The caller has checked the CRC, so an error means damage that the CRC missed, or a bug.
pub fn read_sections<'a>(
    mut sections: &'a [u8],
    mut visit: impl FnMut(&'a [u8], Option<&'a [u8]>),
) -> Result<(), MalformedFrame> {
    while !sections.is_empty() {
        let (group, records) = take_section(&mut sections).ok_or(MalformedFrame)?;
        read_records(records, |key, value| {
            if group_of(key) == Some(group) {
                visit(key, value);
                Ok(())
            } else {
                Err(MalformedFrame)
            }
        })?;
    }
    Ok(())
}

/// Splits off the first section, and returns its group and undecoded records. `None` if it is malformed.
pub fn take_section<'a>(sections: &mut &'a [u8]) -> Option<(KeyGroup, &'a [u8])> {
    let (head, rest) = sections.split_first_chunk::<6>()?;
    let group = KeyGroup::from_number(u16::from_le_bytes([head[0], head[1]]))?;
    let length = u32::from_le_bytes([head[2], head[3], head[4], head[5]]);
    let (records, rest) = rest.split_at_checked(usize::try_from(length).ok()?)?;
    *sections = rest;
    Some((group, records))
}

/// Calls `visit(key, value)` for every record.
pub fn read_records<'a>(
    mut records: &'a [u8],
    mut visit: impl FnMut(&'a [u8], Option<&'a [u8]>) -> Result<(), MalformedFrame>,
) -> Result<(), MalformedFrame> {
    while !records.is_empty() {
        let (key, value) = take_record(&mut records).ok_or(MalformedFrame)?;
        visit(key, value)?;
    }
    Ok(())
}

/// Splits off the first record, and returns its key and value (none for a delete). `None` if it is malformed.
pub fn take_record<'a>(records: &mut &'a [u8]) -> Option<(&'a [u8], Option<&'a [u8]>)> {
    let mut rest = *records;
    let key = take_bytes(&mut rest)?;
    let (has_value, behind) = rest.split_first()?;
    rest = behind;
    let value = match has_value {
        0 => None,
        1 => Some(take_bytes(&mut rest)?),
        _ => return None,
    };
    *records = rest;
    Some((key, value))
}

#[inline]
fn take_bytes<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let mut length = 0_u64;
    let mut shift = 0;
    loop {
        let (&byte, rest) = from.split_first()?;
        *from = rest;
        length |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
        shift += 7;
        // Reject a varint of more than five bytes: no length in a frame exceeds 32 bits.
        if shift >= 35 {
            return None;
        }
    }
    let (bytes, rest) = from.split_at_checked(usize::try_from(length).ok()?)?;
    *from = rest;
    Some(bytes)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed frame")]
pub struct MalformedFrame;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_comes_back_in_key_order() {
        let mut builder = FrameBuilder::default();
        let ids = ["zebra", "ant", "bee", "cow", ""];
        for (number, id) in ids.iter().enumerate() {
            let key = Key::Mailbox { id, function_type: "a/b", arrival: number as u64 };
            if number == 2 { builder.delete(&key) } else { builder.put(&key, |out| out.push(7)) }
        }
        let mut bytes = Vec::new();
        builder.finish(&mut bytes);
        assert_eq!(builder.byte_count(), 0);
        let mut keys = Vec::new();
        read_sections(&bytes, |key, value| keys.push((key.to_vec(), value.map(<[u8]>::to_vec)))).unwrap();
        assert_eq!(keys.len(), ids.len());
        assert!(keys.is_sorted());
        assert_eq!(keys.iter().filter(|(_, value)| value.is_none()).count(), 1);
    }

    #[test]
    #[should_panic(expected = "one key twice")]
    fn an_epoch_says_one_thing_about_a_key() {
        let mut builder = FrameBuilder::default();
        builder.delete(&Key::Session { id: "x" });
        builder.put(&Key::Session { id: "x" }, |_| ());
        builder.finish(&mut Vec::new());
    }

    proptest::proptest! {
        #![proptest_config(crate::properties::seeded())]

        #[test]
        fn a_record_is_what_postcard_makes_of_it(key: Vec<u8>, value: Option<Vec<u8>>, padding in 0..40_000_usize) {
            let value = value.map(|mut value| { value.resize(value.len() + padding, 7); value });
            let value = value.as_deref();
            let mut bytes = vec![1];
            encode_record(&mut bytes, &key, value);
            assert_eq!(bytes[1..], postcard::to_vec(&(&key[..], value)).unwrap());
            let mut records = &bytes[1..];
            assert_eq!(take_record(&mut records), Some((&key[..], value)));
            assert!(records.is_empty());
        }

        #[test]
        fn any_bytes_are_a_frame_or_an_error(bytes: Vec<u8>) {
            let _ = read_sections(&bytes, |_, _| ());
        }
    }
}
