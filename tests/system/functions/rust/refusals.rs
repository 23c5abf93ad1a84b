//! `refuse` keeps what a method has done, and gives its client a status.

use fogfun::objects::prelude::*;

use super::{HOUR, assert_says, failure};

#[derive(Default, State)]
struct Lock {
    guesses: u32,
}

#[function("site/lock")]
impl Lock {
    #[on_request]
    fn guess(&mut self, status: u16) -> Result<u32> {
        self.guesses += 1;
        refuse(status, "wrong code")
    }

    #[on_request]
    fn relay(&self, cx: &mut Cx<Self>) -> Reply<String> {
        cx.ask_and_reply(Lock::of("a").guess(403), HOUR, cx.me().relayed())
    }

    #[then]
    fn relayed(&self, answer: Answer<u32>) -> String {
        answer.map_or_else(|failed| format!("{failed}, rejected: {}", failed.is_rejected), |_| String::new())
    }
}

#[test]
fn a_refusal_commits_for_a_client_and_for_an_asker() -> Result {
    let mut harness = Harness::new(App::new("site").with::<Lock>())?;
    assert_says(&failure(harness.request("/site/lock/a/guess", "403")), "refused with 403: wrong code");
    let reply = harness.request("/site/lock/b/relay", "")?.reply.unwrap();
    assert_says(&reply, "wrong code, rejected: false");
    assert_eq!(harness.object::<Lock>("a")?.guesses, 2);

    assert_says(&failure(harness.request("/site/lock/a/guess", "500")), "from 400 to 499, or 503, not 500");
    assert_eq!(harness.object::<Lock>("a")?.guesses, 2);
    Ok(())
}
