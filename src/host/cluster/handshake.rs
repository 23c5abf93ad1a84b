//! The handshake: the first frame on each connection, which identifies the sender.
//!
//! | bytes | what |
//! |---|---|
//! | 6 | `fogfun` |
//! | 2 | version of the links, 1 |
//! | 8 | the board's identity |
//! | 8 | a random number that identifies the process |
//! | 2 | the board's listening port |
//! | 1 | length of the host's name |
//! | … | the host's name |
//! | 1 | 1 while the board [looks](super::links::PeerLinks::check_for_clones) whether it may take part |
//! | 8 | the cluster's id; 0 while the board is not a member |
//! | 8 | the age of the process in microseconds |
//! | 1 | the number of processes that the board knows to be [shut out](fogfun_cluster::twins) |
//! | 8 each | their random numbers |
//! | 1 | the board's [`DataFeatures`]. A board that omits them is too old |
//!
//! Numbers are little-endian. Later versions may append fields.

use bytes::Bytes;
use fogfun_cluster::BoardId;
use fogfun_cluster::twins::ProcessIntroduction;
use fogfun_core::support::DataFeatures;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HandshakeMessage {
    pub(super) board: u64,
    pub(super) start: u64,
    pub(super) port: u16,
    /// The sender's host name. It is for display only, and need not be unique.
    pub(super) host: String,
    /// The sender is still checking whether another board runs with a copy of its data directory. It gets no
    /// link until that check is over.
    pub(super) checks: bool,
    pub(super) cluster: u64,
    /// How long the sender's process has been running.
    pub(super) age_us: u64,
    pub(super) shut_out: Vec<u64>,
    pub(super) features: DataFeatures,
}

impl HandshakeMessage {
    pub(super) fn new(sender: ProcessIntroduction, port: u16, host: String, cluster: u64) -> Self {
        let ProcessIntroduction { board, process, is_checking, age_us, shut_out } = sender;
        Self {
            board: board.0,
            start: process,
            port,
            host,
            checks: is_checking,
            cluster,
            age_us,
            shut_out,
            features: DataFeatures::ALL,
        }
    }

    pub(super) fn introduction(&self) -> ProcessIntroduction {
        ProcessIntroduction {
            board: BoardId(self.board),
            process: self.start,
            is_checking: self.checks,
            age_us: self.age_us,
            shut_out: self.shut_out.clone(),
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        let Self { board, start, port, host, checks, cluster, age_us, shut_out, features } = self;
        let numbers =
            [&VERSION.to_le_bytes()[..], &board.to_le_bytes(), &start.to_le_bytes(), &port.to_le_bytes()];
        // Linux limits host names to 64 bytes.
        let length = u8::try_from(host.len()).unwrap_or(0);
        let mut bytes = [MAGIC, &numbers.concat(), &[length], host.as_bytes(), &[u8::from(*checks)]].concat();
        bytes.extend(cluster.to_le_bytes());
        bytes.extend(age_us.to_le_bytes());

        let count = u8::try_from(shut_out.len()).unwrap_or(u8::MAX);
        bytes.push(count);
        bytes.extend(shut_out.iter().take(count.into()).flat_map(|process| process.to_le_bytes()));
        bytes.push(features.0);
        bytes.into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let invalid = || "it has the cluster key, but sent an invalid handshake".to_owned();
        let rest = bytes.strip_prefix(MAGIC).ok_or_else(invalid)?;
        let (version, rest) = rest.split_first_chunk().ok_or_else(invalid)?;
        let version = u16::from_le_bytes(*version);
        if version != VERSION {
            return Err(format!(
                "it uses protocol version {version}, this board {VERSION}: upgrade the older board"
            ));
        }

        let (board, rest) = rest.split_first_chunk().ok_or_else(invalid)?;
        let (start, rest) = rest.split_first_chunk().ok_or_else(invalid)?;
        let (port, rest) = rest.split_first_chunk().ok_or_else(invalid)?;
        let (length, rest) = rest.split_first().ok_or_else(invalid)?;
        let (host, rest) = rest.split_at_checked(usize::from(*length)).ok_or_else(invalid)?;
        let (checks, rest) = rest.split_first().ok_or_else(invalid)?;
        let (cluster, rest) = rest.split_first_chunk().ok_or_else(invalid)?;
        // A build that ends here must get a link, so that it is named as too old.
        let (age_us, rest) = rest.split_first_chunk().unwrap_or((&[u8::MAX; 8], &[0]));
        let (count, rest) = rest.split_first().ok_or_else(invalid)?;
        let (shut_out, rest) = rest.split_at_checked(8 * usize::from(*count)).ok_or_else(invalid)?;

        Ok(Self {
            board: u64::from_le_bytes(*board),
            start: u64::from_le_bytes(*start),
            port: u16::from_le_bytes(*port),
            host: String::from_utf8_lossy(host).into_owned(),
            checks: *checks != 0,
            cluster: u64::from_le_bytes(*cluster),
            age_us: u64::from_le_bytes(*age_us),
            shut_out: shut_out.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect(),
            features: DataFeatures(rest.first().copied().unwrap_or(0)),
        })
    }
}

const MAGIC: &[u8] = b"fogfun";
const VERSION: u16 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handshake_has_these_bytes() {
        let host = "attic".to_owned();
        let handshake = HandshakeMessage {
            board: 0x0102,
            start: 3,
            port: 7077,
            host,
            checks: true,
            cluster: 4,
            age_us: 5,
            shut_out: vec![6],
            features: DataFeatures(15),
        };
        let earliest =
            b"fogfun\x01\0\x02\x01\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\xa5\x1b\x05attic\x01\x04\0\0\0\0\0\0\0";
        let released = [&earliest[..], b"\x05\0\0\0\0\0\0\0\x01\x06\0\0\0\0\0\0\0"].concat();
        let bytes = [&released[..], b"\x0f"].concat();
        assert_eq!(handshake.encode(), bytes);
        assert_eq!(HandshakeMessage::decode(&bytes).as_ref(), Ok(&handshake));

        let later = [&bytes[..], b"more"].concat();
        assert_eq!(HandshakeMessage::decode(&later).as_ref(), Ok(&handshake));
        let without_features = HandshakeMessage { features: DataFeatures(0), ..handshake };
        assert_eq!(HandshakeMessage::decode(&released), Ok(without_features));
        assert_eq!(HandshakeMessage::decode(earliest).unwrap().features, DataFeatures(0));

        HandshakeMessage::decode(&released[..released.len() - 1]).unwrap_err();
        for end in 0..earliest.len() {
            HandshakeMessage::decode(&bytes[..end]).unwrap_err();
        }
        let mut newer = bytes;
        newer[6] = 2;
        assert!(HandshakeMessage::decode(&newer).unwrap_err().contains("version 2"));
    }
}
