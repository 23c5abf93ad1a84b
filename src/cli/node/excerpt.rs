//! The board's part of `replay`: finds the recorded function calls in its journal.

use fogfun_core::admin::AdminRequest;
use fogfun_core::journal::GapCause;
use fogfun_host::node::start::require_data;
use fogfun_journal::excerpt::Excerpt;
use fogfun_process::clock::wall_ms;

use super::ask;
use crate::cli::arguments::Replay;
use crate::cli::display::span;
use crate::cli::{Exit, Failure, print_error};

/// The file for `--save` that stands for the standard output.
pub(crate) const STANDARD_OUTPUT: &str = "-";

/// Writes the recorded calls to standard output, for a `replay --on` that runs on another machine. A build
/// without the feature `tools` supports no other form of `replay`.
#[cfg(not(feature = "tools"))]
pub(crate) fn send(arguments: &Replay) -> Result<Exit, Failure> {
    let is_sent = arguments.save.as_ref().is_some_and(|path| path == STANDARD_OUTPUT);
    if !is_sent || arguments.file.is_some() || arguments.on.is_some() || arguments.accept {
        return Err(Failure::without("tools"));
    }
    excerpt(arguments)?.save(&mut std::io::stdout().lock())?;
    Ok(Exit::Done)
}

/// Finds the calls in the requested period, and warns if the journal covers only a part of it.
pub(crate) fn excerpt(arguments: &Replay) -> Result<Excerpt, Failure> {
    let [since, until] = span::parse(arguments.since.as_deref(), arguments.until.as_deref())?;
    require_data(&arguments.data)?;
    let is_flushed = ask::journal_job(&arguments.data, &AdminRequest::JournalFlush)?;
    let excerpt = Excerpt::find(&arguments.data, since, until)?;
    let excerpt = excerpt.ok_or_else(|| nothing_recorded(&span::words(since, until)))?;
    if excerpt.is_at_beginning && since.is_some() {
        print_error(&format!(
            "This board's journal of function calls begins at {}.",
            span::time(*excerpt.span.start())
        ));
    }
    if excerpt.is_open_ended && !is_flushed {
        let wanted_end = until.unwrap_or(u64::MAX).min(wall_ms());
        print_error(&span::gap(*excerpt.span.end(), wanted_end, GapCause::Interrupted.text()));
    }
    Ok(excerpt)
}

pub(crate) fn nothing_recorded(span: &str) -> Failure {
    let text = format!(
        "this board's journal has no function call to replay {span}; in a cluster each board has its own \
         journal, and the node deletes the journal when the disk is nearly full"
    );
    Failure(Exit::NotFound, text)
}
