//! The greeting: the first frame on each connection, which identifies the sender.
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
//! | 1 | 1 while the board [looks](super::links::Links::check_rivals) whether it may take part |
//! | 8 | the cluster's id; 0 while the board is not a member |
//!
//! Numbers are little-endian. Later versions may append fields.

use bytes::Bytes;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Greeting {
    pub(super) board: u64,
    pub(super) start: u64,
    pub(super) port: u16,
    /// For display only; it need not be unique.
    pub(super) host: String,
    /// The board is still checking for duplicates of its state, and gets no link yet.
    pub(super) checks: bool,
    pub(super) cluster: u64,
}

impl Greeting {
    pub(super) fn encode(&self) -> Bytes {
        let Self { board, start, port, host, checks, cluster } = self;
        let numbers =
            [&VERSION.to_le_bytes()[..], &board.to_le_bytes(), &start.to_le_bytes(), &port.to_le_bytes()];
        // Linux limits host names to 64 bytes.
        let length = u8::try_from(host.len()).unwrap_or(0);
        [MAGIC, &numbers.concat(), &[length], host.as_bytes(), &[u8::from(*checks)], &cluster.to_le_bytes()]
            .concat()
            .into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let no_greeting = || "it has the cluster key, but sent an invalid greeting".to_owned();
        let rest = bytes.strip_prefix(MAGIC).ok_or_else(no_greeting)?;
        let (version, rest) = rest.split_first_chunk().ok_or_else(no_greeting)?;
        let version = u16::from_le_bytes(*version);
        if version != VERSION {
            return Err(format!(
                "it uses protocol version {version}, this board {VERSION}: upgrade the older board"
            ));
        }
        let (board, rest) = rest.split_first_chunk().ok_or_else(no_greeting)?;
        let (start, rest) = rest.split_first_chunk().ok_or_else(no_greeting)?;
        let (port, rest) = rest.split_first_chunk().ok_or_else(no_greeting)?;
        let (length, rest) = rest.split_first().ok_or_else(no_greeting)?;
        let (host, rest) = rest.split_at_checked(usize::from(*length)).ok_or_else(no_greeting)?;
        let (checks, rest) = rest.split_first().ok_or_else(no_greeting)?;
        let (cluster, _) = rest.split_first_chunk().ok_or_else(no_greeting)?;
        Ok(Self {
            board: u64::from_le_bytes(*board),
            start: u64::from_le_bytes(*start),
            port: u16::from_le_bytes(*port),
            host: String::from_utf8_lossy(host).into_owned(),
            checks: *checks != 0,
            cluster: u64::from_le_bytes(*cluster),
        })
    }
}

const MAGIC: &[u8] = b"fogfun";
const VERSION: u16 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_greeting_has_these_bytes() {
        let host = "attic".to_owned();
        let greeting = Greeting { board: 0x0102, start: 3, port: 7077, host, checks: true, cluster: 4 };
        let bytes =
            *b"fogfun\x01\0\x02\x01\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\xa5\x1b\x05attic\x01\x04\0\0\0\0\0\0\0";
        assert_eq!(greeting.encode(), &bytes[..]);
        assert_eq!(Greeting::decode(&bytes).as_ref(), Ok(&greeting));
        assert_eq!(Greeting::decode(&[&bytes[..], b"more"].concat()), Ok(greeting), "of a later version");
        for end in 0..bytes.len() {
            Greeting::decode(&bytes[..end]).unwrap_err();
        }
        let mut newer = bytes;
        newer[6] = 2;
        assert!(Greeting::decode(&newer).unwrap_err().contains("version 2"));
    }
}
