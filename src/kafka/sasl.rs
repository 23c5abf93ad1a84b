//! The client's side of a login: PLAIN (RFC 4616), or SCRAM (RFC 5802), in which the broker also proves that
//! it knows the password.

use std::num::NonZeroU32;

use base64::prelude::{BASE64_STANDARD, Engine};
use ring::{digest, hmac, pbkdf2};

use super::config::SaslMechanism;

/// A login that waits for the broker's next message.
pub(super) enum SaslExchange {
    Plain,
    /// SCRAM has sent its first message, which ends with the nonce.
    Greeted {
        mechanism: SaslMechanism,
        first: String,
        nonce: String,
    },
    /// SCRAM has sent its proof, and expects this signature.
    Proven {
        signature: String,
    },
}

impl SaslExchange {
    /// Starts a login. Returns its state, and the first message for the broker.
    pub(super) fn begin(
        mechanism: SaslMechanism,
        user: &str,
        password: &str,
        nonce: String,
    ) -> (Self, String) {
        if mechanism == SaslMechanism::Plain {
            return (Self::Plain, format!("\0{user}\0{password}"));
        }
        let first = format!("n={},r={nonce}", user.replace('=', "=3D").replace(',', "=2C"));
        let message = format!("n,,{first}");
        (Self::Greeted { mechanism, first, nonce }, message)
    }

    /// Handles the broker's `message`. Returns the client's next message, or `None` once the login is
    /// complete.
    pub(super) fn answer(&mut self, message: &[u8], password: &str) -> Result<Option<String>, &'static str> {
        let message = std::str::from_utf8(message).unwrap_or_default();
        match self {
            Self::Plain => Ok(None),
            Self::Greeted { mechanism, first, nonce } => {
                let proven = prove(*mechanism, first, nonce, message, password);
                let (answer, signature) = proven.ok_or("the broker's SCRAM challenge is not valid")?;
                *self = Self::Proven { signature };
                Ok(Some(answer))
            }
            Self::Proven { signature } if field(message, "v=") == Some(signature) => Ok(None),
            Self::Proven { .. } => Err("the broker cannot prove that it knows the password"),
        }
    }
}

/// Returns the client's final message, and the signature that the broker must send.
fn prove(
    mechanism: SaslMechanism,
    first: &str,
    nonce: &str,
    challenge: &str,
    password: &str,
) -> Option<(String, String)> {
    let (derivation, algorithm) = match mechanism {
        SaslMechanism::ScramSha512 => (pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512),
        _ => (pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256),
    };
    let nonces = field(challenge, "r=").filter(|nonces| nonces.starts_with(nonce))?;
    let salt = BASE64_STANDARD.decode(field(challenge, "s=")?.as_bytes()).ok()?;
    let iterations = field(challenge, "i=")?.parse().ok().filter(|count| ITERATIONS.contains(count))?;
    let mut salted = vec![0; algorithm.digest_algorithm().output_len()];
    pbkdf2::derive(derivation, NonZeroU32::new(iterations)?, &salt, password.as_bytes(), &mut salted);

    let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(algorithm, key), text.as_bytes());
    let last = format!("c=biws,r={nonces}");
    let signed = format!("{first},{challenge},{last}");
    let key = sign(&salted, "Client Key");
    let signature = sign(digest::digest(algorithm.digest_algorithm(), key.as_ref()).as_ref(), &signed);
    let proof: Vec<u8> =
        key.as_ref().iter().zip(signature.as_ref()).map(|(one, other)| one ^ other).collect();
    let expected = sign(sign(&salted, "Server Key").as_ref(), &signed);
    Some((format!("{last},p={}", BASE64_STANDARD.encode(&proof)), BASE64_STANDARD.encode(expected.as_ref())))
}

fn field<'a>(message: &'a str, prefix: &str) -> Option<&'a str> {
    message.split(',').find_map(|field| field.strip_prefix(prefix))
}

/// The SCRAM iteration counts that Kafka allows. Fewer would make the proof easy to crack; more would block
/// the worker.
const ITERATIONS: std::ops::RangeInclusive<u32> = 4_096..=16_384;

#[cfg(test)]
mod tests {
    use super::*;

    const NONCES: &str = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

    fn challenged(nonces: &str, iterations: u32) -> (SaslExchange, Result<Option<String>, &'static str>) {
        let (mut sasl, first) =
            SaslExchange::begin(SaslMechanism::ScramSha256, "user", "", "rOprNGfwEbeRWgbNEkqO".into());
        assert_eq!(first, "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let challenge = format!("{nonces},s=W22ZaJ0SNY7soEsUEjb6gQ==,i={iterations}");
        let answer = sasl.answer(challenge.as_bytes(), "pencil");
        (sasl, answer)
    }

    #[test]
    fn scram_follows_the_example_of_rfc_7677() {
        let (mut sasl, answer) = challenged(NONCES, 4096);
        assert_eq!(
            answer,
            Ok(Some(format!("c=biws,{NONCES},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=")))
        );
        assert!(sasl.answer(b"v=7rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=", "").is_err());
        assert_eq!(sasl.answer(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=", ""), Ok(None));
    }

    #[test]
    fn a_foreign_weak_or_endless_challenge_gets_no_proof() {
        for (nonces, iterations) in [("r=other", 4096), (NONCES, 1), (NONCES, u32::MAX)] {
            assert!(challenged(nonces, iterations).1.is_err());
        }
    }
}
