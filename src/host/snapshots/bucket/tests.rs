//! Tests against a mock S3 store that enforces the rules of the stricter real ones.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use super::*;

#[test]
fn what_is_missing_is_named() {
    let variables = |name: &str| (name == "AWS_ACCESS_KEY_ID").then(|| "me".to_owned());
    let error = Bucket::new("attic", &variables).err().unwrap().to_string();
    assert_eq!(error, "s3://attic: AWS_SECRET_ACCESS_KEY is not set");
}

/// From AWS's own documentation of the signature.
#[test]
fn a_request_has_the_signature_that_aws_expects() {
    let variables = |name: &str| {
        let value = match name {
            "AWS_ACCESS_KEY_ID" => "AKIAIOSFODNN7EXAMPLE",
            "AWS_SECRET_ACCESS_KEY" => "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
            "AWS_ENDPOINT_URL" => "https://examplebucket.s3.amazonaws.com",
            _ => return None,
        };
        Some(value.to_owned())
    };
    let bucket = Bucket::new("", &variables).unwrap();
    let query = "max-keys=2&prefix=J";
    let request = bucket.request(&Method::GET, "", query, None, Bytes::new(), "20130524T000000Z").unwrap();
    let authorization = request.headers()["authorization"].to_str().unwrap();
    let signature = "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7";
    assert_eq!(authorization.rsplit('=').next(), Some(signature), "{authorization}");
}

#[test]
fn an_element_has_its_text() {
    let xml = "<A><Key>a/b</Key><Size>12</Size></A>";
    assert_eq!([element(xml, "Key"), element(xml, "Size"), element(xml, "Code")], ["a/b", "12", ""]);
}

/// The rules that the mock enforces.
#[derive(Clone, Copy, Default)]
struct Rules {
    /// All pieces but the last have one size, as with Cloudflare R2.
    equal_pieces: bool,
    /// No object without a checksum, as with Object Lock.
    checksums: bool,
    /// The region that signatures must name; others get this answer.
    region: Option<(&'static str, u16, &'static str)>,
    /// The number of consecutive requests that fail, and their status.
    overloaded: (u32, u16),
}

#[derive(Default)]
struct Stored {
    objects: BTreeMap<String, Vec<u8>>,
    pieces: BTreeMap<usize, Vec<u8>>,
    refused: u32,
}

struct Store {
    bucket: Bucket,
    stored: Arc<Mutex<Stored>>,
}

impl Store {
    fn start(rules: Rules) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let stored = Arc::new(Mutex::new(Stored::default()));
        let of_server = Arc::clone(&stored);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let _the_client_went_away = answer(stream.unwrap(), rules, &mut of_server.lock().unwrap());
            }
        });
        let variables = |name: &str| match name {
            "AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY" => Some("me".to_owned()),
            "AWS_ENDPOINT_URL" => Some(endpoint.clone()),
            _ => None,
        };
        Self { bucket: Bucket::new("attic", &variables).unwrap(), stored }
    }

    /// Uploads `bytes` bytes, in blocks of growing size.
    fn upload(&self, bytes: usize) -> Result<(), String> {
        let object: Vec<u8> = (0..bytes).map(|at| u8::try_from(at % 251).unwrap()).collect();
        let mut upload = self.bucket.upload("state");
        let mut rest = &object[..];
        let mut size = 0;
        while !rest.is_empty() {
            size += 10_007;
            let (block, behind) = rest.split_at(size.min(rest.len()));
            upload.write(block).map_err(|error| error.to_string())?;
            rest = behind;
        }
        upload.finish().map_err(|error| error.to_string())?;
        assert!(self.stored.lock().unwrap().objects["/attic/state"] == object, "the object is another one");
        Ok(())
    }
}

fn answer(stream: TcpStream, rules: Rules, stored: &mut Stored) -> io::Result<()> {
    let mut reader = BufReader::new(&stream);
    let mut line = String::new();
    reader.read_line(&mut line)?;
    let (method, uri) = line.trim_end().split_once(' ').unwrap_or_default();
    let uri = uri.split(' ').next().unwrap_or_default();
    let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
    let mut headers = BTreeMap::new();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        let Some((name, value)) = line.trim_end().split_once(": ") else { break };
        headers.insert(name.to_ascii_lowercase(), value.to_owned());
    }
    let header = |name: &str| headers.get(name).map_or("", String::as_str);
    let mut body = vec![0; header("content-length").parse().unwrap_or(0)];
    reader.read_exact(&mut body)?;

    let error = |code: &str| format!("<Error><Code>{code}</Code><Message>{code}.</Message></Error>");
    let is_elsewhere = |region: &str| !header("authorization").contains(&format!("/{region}/s3/"));
    let mut more = String::new();
    let (status, text) = if stored.refused < rules.overloaded.0 {
        stored.refused += 1;
        (rules.overloaded.1, error("SlowDown"))
    } else if let Some((region, status, text)) = rules.region
        && is_elsewhere(region)
    {
        (status, text.to_owned())
    } else if method == "PUT"
        && rules.checksums
        && header("content-md5") != BASE64_STANDARD.encode(Md5::digest(&body))
    {
        (400, error("InvalidRequest"))
    } else if let Some(number) = query.strip_prefix("partNumber=") {
        let number = number.split('&').next().unwrap().parse().unwrap();
        more = format!("ETag: \"{number}\"\r\n");
        stored.pieces.insert(number, body);
        (200, String::new())
    } else if query == "uploads=" {
        (200, "<UploadId>1</UploadId>".to_owned())
    } else if method == "POST" {
        let pieces: Vec<Vec<u8>> = std::mem::take(&mut stored.pieces).into_values().collect();
        let (last, others) = pieces.split_last().unwrap();
        let is_equal = others.iter().all(|piece| piece.len() == others[0].len() && last.len() <= piece.len());
        if rules.equal_pieces && !is_equal {
            (400, error("InvalidPart"))
        } else {
            stored.objects.insert(path.to_owned(), pieces.concat());
            (200, String::new())
        }
    } else {
        stored.objects.insert(path.to_owned(), body);
        (200, String::new())
    };
    let length = text.len();
    write!(
        &stream,
        "HTTP/1.1 {status} It\r\n{more}Content-Length: {length}\r\nConnection: close\r\n\r\n{text}"
    )
}

#[test]
fn all_pieces_but_the_last_have_the_same_size() {
    let store = Store::start(Rules { equal_pieces: true, ..Rules::default() });
    for bytes in [0, 1, PIECE_BYTES - 1, PIECE_BYTES, 2 * PIECE_BYTES, 13_000_000] {
        assert_eq!(store.upload(bytes), Ok(()), "{bytes} bytes");
    }
}

#[test]
fn each_object_and_piece_has_its_checksum() {
    let store = Store::start(Rules { checksums: true, ..Rules::default() });
    assert_eq!((store.upload(1_000), store.upload(6_000_000)), (Ok(()), Ok(())));
}

#[test]
fn a_store_that_is_overloaded_is_asked_again() {
    for status in [429, 500, 503] {
        let store = Store::start(Rules { overloaded: (3, status), ..Rules::default() });
        assert_eq!(store.upload(1_000), Ok(()), "{status}");
    }
    let store = Store::start(Rules { overloaded: (1, 403), ..Rules::default() });
    assert_eq!(store.upload(1_000), Err("403 Forbidden: SlowDown.".to_owned()));
}

#[test]
fn a_bucket_in_another_region_is_found() {
    let answers = [
        (301, "<Error><Endpoint>attic.s3.eu-central-1.amazonaws.com</Endpoint></Error>"),
        (301, "<Error><Endpoint>s3-eu-central-1.amazonaws.com</Endpoint></Error>"),
        (400, "<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-central-1</Region></Error>"),
    ];
    for (status, text) in answers {
        let store = Store::start(Rules { region: Some(("eu-central-1", status, text)), ..Rules::default() });
        assert_eq!(store.upload(6_000_000), Ok(()), "{text}");
    }
}

#[test]
fn a_refusal_says_where_the_bucket_is() {
    let text = "<Message>Elsewhere.</Message><Endpoint>s3.eu-west-3.amazonaws.com</Endpoint>";
    let store = Store::start(Rules { region: Some(("nowhere", 301, text)), ..Rules::default() });
    let said = "301 Moved Permanently: Elsewhere. Set AWS_REGION to eu-west-3, and AWS_ENDPOINT_URL to \
                https://s3.eu-west-3.amazonaws.com";
    assert_eq!(store.upload(1), Err(said.to_owned()));
}

#[test]
fn only_aws_has_an_endpoint_for_each_region() {
    let answer = |region: &str| {
        let answer = Response::builder().status(301).header("x-amz-bucket-region", region);
        answer.body(Bytes::new()).unwrap()
    };
    let site = |endpoint: &str| S3Endpoint {
        endpoint: Url::parse(endpoint).unwrap(),
        region: "us-east-1".to_owned(),
    };
    let corrected = |endpoint: &str, region: &str| {
        site(endpoint).corrected(&answer(region)).map(|site| (site.endpoint.host_header(), site.region))
    };
    let found = |endpoint: &str| Some((endpoint.to_owned(), "eu-west-3".to_owned()));
    assert_eq!(
        corrected("https://s3.us-east-1.amazonaws.com", "eu-west-3"),
        found("s3.eu-west-3.amazonaws.com")
    );
    assert_eq!(corrected("http://nas:9000", "eu-west-3"), found("nas:9000"));
    assert_eq!(corrected("http://nas:9000", "us-east-1"), None);
    assert_eq!(corrected("https://s3.us-east-1.amazonaws.com", "example.com/"), None, "no other host");
}
