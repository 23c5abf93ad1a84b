//! Mistakes in the signatures of methods.

use fogfun::objects::prelude::*;

struct Reading;

#[derive(Default, State)]
struct Room;

#[function("home/room")]
impl Room {
    #[on("room/{id}")]
    fn unreadable(&self, _reading: Reading) {}

    fn unwritable(&self) -> Reading {
        Reading
    }

    fn without_then(&self, _answer: Answer<u32>) {}

    #[then]
    fn without_failure(&self, _count: u32) {}

    #[then]
    fn without_answer(&self) {}

    fn borrowing(&self, _name: &str) {}

    async fn waiting(&self) {}

    fn late_context(&self, _count: u32, _cx: &mut Cx<Self>) {}
}

fn main() {}
