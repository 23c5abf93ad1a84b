//! The options that connect a node with its replicas, and what both sides must have in common.

use std::ops::RangeInclusive;
use std::path::Path;

use fogfun_core::remote::url::Url;
use fogfun_core::value::credentials::Secret;
use fogfun_disk::files::read_small;
use fogfun_document::error::without_url_password;
use fogfun_host::programs::fingerprint;
use fogfun_http::replicas::{Credentials, ReplicaSettings};
use fogfun_module::Application;

use crate::cli::Failure;

/// Applies `--replicas` and `--replica-secret`.
pub(crate) fn use_replicas(
    application: &mut Application,
    urls: Option<&str>,
    secret: Option<&Path>,
) -> Result<(), Failure> {
    let Some(urls) = urls else {
        return secret.map_or(Ok(()), |_| Err(Failure::usage("--replica-secret needs --replicas URL")));
    };
    let parse = |text: &str| {
        let wrong = |error| Failure::usage(format!("--replicas {}: {error}", without_url_password(text)));
        Url::parse(text.trim()).map_err(wrong)
    };
    let mut urls = urls.split(',').map(parse).collect::<Result<Vec<_>, _>>()?;
    urls.sort();
    urls.dedup();
    let credentials = credentials(application, secret)?;
    application.specification.use_replicas(ReplicaSettings { urls, credentials });
    Ok(())
}

pub(crate) fn credentials(application: &Application, secret: Option<&Path>) -> Result<Credentials, Failure> {
    if !application.endpoints.iter().any(|endpoint| endpoint.is_program()) {
        return Err(Failure::usage(
            "replicas run Python classes or an endpoint's `program`, and this application has neither. \
             For functions in Rust, see `run --compute`",
        ));
    }
    Ok(Credentials {
        version: fingerprint::hash_code(application),
        secret: secret.map(read_secret).transpose()?,
    })
}

fn read_secret(path: &Path) -> Result<Secret, Failure> {
    let shown = path.display();
    let bytes = read_small(path).map_err(|error| format!("{shown}: {error}"))?;
    let is_fit = |Secret(text): &Secret| {
        SECRET_LENGTHS.contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
    };
    let unfit = || {
        let (least, most) = SECRET_LENGTHS.into_inner();
        format!(
            "{shown}: expected a secret of {least} to {most} ASCII characters, without spaces. `fogfun \
             cluster key FILE` creates one"
        )
    };
    Ok(Secret::from_file_content(bytes).filter(is_fit).ok_or_else(unfit)?)
}

/// Wrong secrets are not rate-limited, so a short secret could be guessed.
const SECRET_LENGTHS: RangeInclusive<usize> = 16..=1_024;
