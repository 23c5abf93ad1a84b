//! Tracks sockets after a large write, whose bytes may still be in transit over a slow link.
//!
//! A client's PINGRESP waits behind a large write on a slow link, and most clients send nothing until they
//! have it. So this module reports the transfer's progress to the listener, which then does not time the
//! client out.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::Context;

use fogfun_core::connector::io::ConnectionNumber;
use smol::Timer;

use crate::connections::transfer::{SAMPLE_INTERVAL, TransferSample};

#[derive(Default)]
pub(super) struct WriteProgressMonitor {
    /// For each watched socket, the counts of queued and acknowledged bytes at the last sample.
    samples: BTreeMap<ConnectionNumber, TransferSample>,
    /// `None` while no socket is watched.
    timer: Option<Timer>,
    is_due: bool,
}

impl WriteProgressMonitor {
    pub(super) fn watch(&mut self, connection: ConnectionNumber) {
        self.samples.entry(connection).or_default();
    }

    /// Returns whether it is time to sample the sockets' byte counts again. If not, the caller is woken then.
    pub(super) fn poll_due(&mut self, context: &mut Context<'_>) -> bool {
        if !self.is_due && !self.samples.is_empty() {
            let timer = self.timer.get_or_insert_with(|| Timer::after(SAMPLE_INTERVAL));
            self.is_due = Pin::new(timer).poll(context).is_ready();
        }
        self.is_due
    }

    /// If it is time, samples each watched socket's byte counts, and returns the connections whose bytes are
    /// arriving slowly. `sample` returns `None` for a socket that is closed.
    pub(super) fn take_moved(
        &mut self,
        mut sample: impl FnMut(ConnectionNumber) -> Option<TransferSample>,
    ) -> Vec<ConnectionNumber> {
        let mut moved = Vec::new();
        if std::mem::take(&mut self.is_due) {
            self.timer = None;
            self.samples.retain(|connection, earlier| {
                let Some(transfer) = sample(*connection) else { return false };
                if transfer.is_moving_slowly(*earlier) {
                    moved.push(*connection);
                }
                *earlier = transfer;
                !transfer.is_complete()
            });
        }
        moved
    }
}
