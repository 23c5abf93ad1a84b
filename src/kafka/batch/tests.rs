use std::io::Write;

use super::*;

type Pack = fn(&[u8]) -> Vec<u8>;

fn batch(first: i64, producer: i64, attributes: u16, values: &[&[u8]], pack: Pack) -> Vec<u8> {
    let mut writer = BatchWriter::default();
    values.iter().for_each(|value| writer.push(Some(b"k"), Some(value), ("h", b"v")));
    writer.records = pack(&writer.records);
    let mut bytes = writer.finish(ProducerStamp { producer, epoch: 0, sequence: 0 }, -1, attributes);
    bytes[..8].copy_from_slice(&first.to_be_bytes());
    bytes
}

/// The offsets of the records from `next` on, and the offset after them.
fn read(batches: &[Vec<u8>], aborted: &[(i64, i64)], mut next: i64) -> Result<(Vec<i64>, i64), BatchError> {
    let mut fetched = FetchedRecords::new(batches.concat().into(), aborted.to_vec());
    let mut offsets = Vec::new();
    while let Some(record) = fetched.read(&mut next, 100_000)? {
        assert_eq!(record.headers().collect::<Vec<_>>(), [("h".into(), "v".into())]);
        offsets.push(record.offset);
    }
    Ok((offsets, next))
}

#[test]
fn reading_begins_within_a_batch_and_ends_before_a_partial_one() {
    let [whole, mut partial] = [5, 8].map(|first| batch(first, 1, 0, &[b"a", b"b", b"c"], <[u8]>::to_vec));
    partial.pop();
    assert_eq!(read(&[whole, partial], &[], 6), Ok((vec![6, 7], 8)));
}

#[test]
fn aborted_records_and_markers_are_passed_over() {
    let data = TRANSACTIONAL;
    let marker = TRANSACTIONAL | CONTROL;
    let log =
        [(7, data), (7, marker), (7, data), (8, data), (7, marker), (7, data), (8, marker), (7, marker)];
    let batches: Vec<_> =
        (0..).zip(log).map(|(at, (id, bits))| batch(at, id, bits, &[b"x"], <[u8]>::to_vec)).collect();
    assert_eq!(read(&batches, &[(7, 2)], 0), Ok((vec![0, 3, 5], 8)));
}

#[test]
fn a_changed_bit_is_found() {
    let mut bytes = batch(0, 1, 0, &[b"a"], <[u8]>::to_vec);
    *bytes.last_mut().unwrap() ^= 1;
    assert_eq!(read(&[bytes], &[], 0), Err(BatchError::Malformed));
}

#[test]
fn each_codec_inflates_up_to_the_bound() {
    fn snappy(bytes: &[u8]) -> Vec<u8> {
        snap::raw::Encoder::new().compress_vec(bytes).unwrap()
    }
    let codecs: [(u16, Pack); 5] = [
        (1, |bytes| {
            let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            gzip.write_all(bytes).unwrap();
            gzip.finish().unwrap()
        }),
        (2, snappy),
        (2, |bytes| {
            let blocks = bytes.chunks(32_768).map(snappy);
            let blocks =
                blocks.flat_map(|block| [u32::try_from(block.len()).unwrap().to_be_bytes().to_vec(), block]);
            [b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01".to_vec(), blocks.flatten().collect()].concat()
        }),
        (3, |bytes| {
            let blocks = bytes.chunks(65_536).map(lz4_flex::block::compress);
            let blocks =
                blocks.flat_map(|block| [u32::try_from(block.len()).unwrap().to_le_bytes().to_vec(), block]);
            [b"\x04\x22\x4d\x18\x60\x40\x82".to_vec(), blocks.flatten().collect(), vec![0; 4]].concat()
        }),
        (4, |bytes| ruzstd::encoding::compress_to_vec(bytes, ruzstd::encoding::CompressionLevel::Fastest)),
    ];
    for (codec, pack) in codecs {
        let of = |count| read(&[batch(0, 1, codec, &vec![&[0; 45_000][..]; count], pack)], &[], 0);
        assert_eq!((of(2), of(3)), (Ok((vec![0, 1], 2)), Err(BatchError::TooLarge(100_000))), "{codec}");
    }
}

/// A real broker has stored these, as librdkafka had compressed them or with Java's own codecs.
#[test]
fn batches_of_other_clients_are_read() {
    let corpus = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fuzz/corpus/kafka_batch");
    for client in ["rdkafka", "java"] {
        for codec in ["gzip", "snappy", "lz4", "zstd"] {
            let batch = std::fs::read(format!("{corpus}/{client}-{codec}")).unwrap();
            assert_ne!(u16::from(batch[22]) & CODEC, 0);
            assert_eq!(read(&[batch], &[], 0), Ok((vec![0, 1, 2, 3], 4)), "{client} {codec}");
        }
    }
}

#[test]
fn a_record_has_its_own_time_or_the_brokers_or_none() {
    for (first_ms, attributes, expected) in
        [(1_000, 0, Some(1_003)), (1_000, APPEND_TIME, Some(2_000)), (-4, 0, None)]
    {
        let mut writer = BatchWriter::default();
        writer.push(None, None, ("", b""));
        // After its length and attributes, the record has its distance from the first time, as a zigzag.
        writer.records[2] = 2 * 3;
        let mut bytes =
            writer.finish(ProducerStamp { producer: 1, epoch: 0, sequence: 0 }, first_ms, attributes);
        bytes[35..43].copy_from_slice(&2_000_i64.to_be_bytes());
        seal(&mut bytes);
        let record = FetchedRecords::new(bytes.into(), Vec::new()).read(&mut 0, 0).unwrap().unwrap();
        assert_eq!(record.time_ms, expected);
    }
}
