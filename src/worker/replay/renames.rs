//! Applies the new module's renames of function types and states to recorded journal entries.

use fogfun_core::admin::Rename;
use fogfun_core::function::steps::step_name;
use fogfun_core::journal::{JournalEntry, JournalEvent, RecordedEffect, RecordedOutcome, SentMessage};
use fogfun_core::remote::method::CALL_TYPENAME;
use fogfun_core::value::{Address, TypedValue};

use crate::migration::windows;

pub(super) fn apply(renames: &[Rename], entry: &mut JournalEntry) {
    // Function types come first, because the rename of a state names the new type.
    for is_of_state in [false, true] {
        for rename in renames.iter().filter(|rename| rename.name.is_some() == is_of_state) {
            JournalEntryRenamer(rename).entry(entry);
        }
    }
}

struct JournalEntryRenamer<'a>(&'a Rename);

impl JournalEntryRenamer<'_> {
    fn entry(&self, entry: &mut JournalEntry) {
        match &mut entry.event {
            JournalEvent::Baseline(baseline) => {
                self.address(&mut baseline.address);
                for state in baseline.states.iter_mut().flatten() {
                    self.state(&baseline.address, &mut state.name);
                }
                baseline.timers.iter_mut().for_each(|timer| self.sent(timer));
            }
            JournalEvent::Call(call) => {
                self.address(&mut call.address);
                for message in &mut call.messages {
                    if let Some(caller) = &mut message.caller {
                        self.address(caller);
                    }
                    self.message(&call.address, &mut message.value);
                }
                let RecordedOutcome::Applied(effects) = &mut call.outcome else { return };
                for effect in effects {
                    match effect {
                        RecordedEffect::State { name, .. } => self.state(&call.address, name),
                        RecordedEffect::Send(sent) => self.sent(sent),
                        RecordedEffect::Cancel(token) => self.token(token),
                        RecordedEffect::Output(_) => {}
                    }
                }
            }
            JournalEvent::Gap(gap) => {
                if let Some(busy) = &mut gap.busy {
                    self.address(&mut busy.address);
                }
            }
        }
    }

    fn sent(&self, sent: &mut SentMessage) {
        self.address(&mut sent.target);
        self.message(&sent.target, &mut sent.value);
        if sent.value.typename == CALL_TYPENAME
            && let Some(token) = &mut sent.token
        {
            self.token(token);
        }
    }

    /// The token of a Python class begins with `SENDER.` or `SENDER>TARGET.`, which are function types.
    fn token(&self, token: &mut String) {
        let (old, None) = self.0.former() else { return };
        let new = &self.0.to;
        if let Some(rest) = token.strip_prefix(old).filter(|rest| rest.starts_with(['.', '>'])) {
            *token = format!("{new}{rest}");
        }
        *token = token.replacen(&format!(">{old}."), &format!(">{new}."), 1);
    }

    fn address(&self, address: &mut Address) {
        if self.0.former() == (address.function_type().as_str(), None)
            && let Some(function_type) = self.0.present_type()
            && let Ok(renamed) = Address::new(function_type, address.id())
        {
            *address = renamed;
        }
    }

    fn state(&self, owner: &Address, name: &mut String) {
        let (function_type, Some(former)) = self.0.former() else { return };
        if function_type != owner.function_type().as_str() {
            return;
        }

        if former == name {
            name.clone_from(&self.0.to);
        } else if let Some((old_step, new_step)) = step_name(former).zip(step_name(&self.0.to))
            && old_step == *name
        {
            *name = new_step.into();
        }
    }

    fn message(&self, target: &Address, value: &mut TypedValue) {
        if let (function_type, Some(name)) = self.0.former()
            && function_type == target.function_type().as_str()
            && let Some(renamed) = windows::renamed(value, name, &self.0.to)
        {
            *value = renamed;
        }
    }
}
