//! Reads the declarations of the application that last ran on a data directory. Each start saves them there.

use std::path::{Path, PathBuf};

use fogfun_core::admin::objects::Declarations;
use fogfun_disk::files::read_generated;
use fogfun_process::unblock;

/// Reads the saved declarations of the application's classes. If the file is missing or unreadable, returns
/// none, and an operator's commands then edit states directly.
pub fn read(data: &Path) -> Declarations {
    Declarations::parse(&read_generated(&data.join(Declarations::FILE_NAME)).unwrap_or_default())
}

/// Like [`read`], on another thread.
pub(crate) async fn read_aside(data: PathBuf) -> Declarations {
    unblock(move || read(&data)).await
}
