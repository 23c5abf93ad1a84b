//! The HTTP client alone: keeps as many calls in flight as the node's board allows, and ignores the replies.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use fogfun::TypeName;
use fogfun::engine::RoutedInput;
use fogfun::host::event::ShellEvent;
use fogfun::host::http::client::HttpClient;
use fogfun::remote::call::{CallAttempt, CallKind, CallNumber, CallOutcome, EndpointIndex};
use fogfun::worker::io::{WorkerIndex, WorkerInput};
use fogfun_process::inbox::Inbox;

use super::endpoint::Endpoint;
use super::{Figures, Load, Mark, document, endpoints};

/// Sends these bodies in turn, again and again.
pub fn run(endpoint: &Endpoint, load: Load, bodies: &[Bytes]) -> Figures {
    let mut begin = None;
    let mut end = None;
    ask(endpoint.port, bodies, load.calls / 4, load.calls, |client, _| {
        *(if begin.is_none() { &mut begin } else { &mut end }) = Some(Mark::now(endpoint, client));
    });
    end.unwrap().since(&begin.unwrap())
}

/// Calls the endpoint at `port`. Calls `told` with a reply's size after `warm_up` calls, and after `calls`
/// more.
pub fn ask(port: u16, bodies: &[Bytes], warm_up: u64, calls: u64, mut told: impl FnMut(&HttpClient, usize)) {
    let endpoints = endpoints(&document(port, 1));
    let window = u64::from(endpoints[0].transport.pool_size);
    let url = endpoints[0].url.url(&TypeName::from_static("bench/count")).unwrap();
    let executor = Rc::new(smol::LocalExecutor::new());
    let inbox: Arc<Inbox<ShellEvent>> = Arc::default();
    let client = HttpClient::new(endpoints, &executor, Arc::clone(&inbox));
    let mut bodies = bodies.iter().cycle();
    let mut call = |number| CallAttempt {
        reply_bytes_max: None,
        number: CallNumber(number),
        endpoint: EndpointIndex(0),
        url: Arc::clone(&url),
        body: bodies.next().unwrap().clone(),
        kind: CallKind::Ordinary,
        is_extra: false,
    };
    let mut made = 0;
    let mut ended = 0;
    let drive = async {
        let mut events = VecDeque::new();
        while ended < warm_up + calls {
            while made - ended < window && made < warm_up + calls {
                made += 1;
                client.call(WorkerIndex(0), call(made));
            }
            poll_fn(|context| if inbox.is_ready(context.waker()) { Poll::Ready(()) } else { Poll::Pending })
                .await;
            inbox.take(&mut events);
            for event in events.drain(..) {
                let ShellEvent::Deliver(RoutedInput::Worker(_, input)) = event else { panic!("{event:?}") };
                let WorkerInput::Called { outcome: CallOutcome::Answered { status: 200, body, .. }, .. } =
                    input
                else {
                    panic!("{input:?}");
                };
                ended += 1;
                if ended == warm_up || ended == warm_up + calls {
                    told(&client, body.len());
                }
            }
        }
    };
    smol::block_on(executor.run(drive));
    // Give the endpoint time to notice the closed connections.
    drop((client, executor));
    std::thread::sleep(Duration::from_millis(10));
}
