//! Shows what an application finds in itself at each reload, and keeps its declarations.
//!
//! An edit that endangers stored data does not replace the kept declarations before `dev` ends. So its
//! warning returns at each save and in `check`, and goes away as soon as the edit has its remedy.

use std::path::Path;

use crate::cli::module_file::keep_declarations;
use crate::cli::print_error;
use crate::loading::review::Review;

#[derive(Default)]
pub(super) struct Edits {
    /// The review of the running code, until its declarations are kept.
    unkept: Option<Review>,
}

impl Edits {
    /// Notes the code that the node is about to run.
    pub(super) fn on_load(&mut self, review: Review) {
        for finding in review.unserved.iter().chain(review.warnings()) {
            print_error(&format!("warning: {finding}"));
        }
        self.unkept = Some(review);
    }

    /// Notes that the node runs the code on `data`.
    pub(super) fn on_running(&mut self, data: &Path) {
        if let Some(review) = self.unkept.take_if(|review| review.changes.is_empty()) {
            keep_declarations(data, &review);
        }
    }

    /// Notes that `dev` ends, after its node has run on `data`.
    pub(super) fn on_end(&mut self, data: &Path) {
        if let Some(review) = self.unkept.take() {
            keep_declarations(data, &review);
        }
    }
}
