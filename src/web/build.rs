//! Compresses the files in `page` for embedding.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::PathBuf;

use flate2::Compression;
use flate2::write::GzEncoder;

const CONTENT_TYPES: [(&str, &str); 4] = [
    ("html", "text/html; charset=utf-8"),
    ("css", "text/css; charset=utf-8"),
    ("js", "text/javascript; charset=utf-8"),
    ("svg", "image/svg+xml"),
];

fn main() -> io::Result<()> {
    let out = PathBuf::from(std::env::var_os("OUT_DIR").unwrap_or_default());
    let mut paths = fs::read_dir("page")?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    let mut table = String::from("const FILES: &[PageFile] = &[\n");
    for path in paths {
        let extension = path.extension().and_then(|extension| extension.to_str()).unwrap_or_default();
        let content_type = CONTENT_TYPES.iter().find(|(known, _)| *known == extension);
        let (Some((_, content_type)), Some(name)) =
            (content_type, path.file_name().and_then(|name| name.to_str()))
        else {
            continue;
        };
        let compressed = out.join(format!("{name}.gz"));
        let mut encoder = GzEncoder::new(File::create(&compressed)?, Compression::best());
        encoder.write_all(&fs::read(&path)?)?;
        encoder.try_finish()?;
        let _always = writeln!(
            table,
            "    PageFile {{ name: {name:?}, content_type: {content_type:?}, gzip: include_bytes!({compressed:?}) }},"
        );
    }
    table.push_str("];\n");
    fs::write(out.join("page_files.rs"), table)
}
