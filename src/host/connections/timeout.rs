//! A time limit for a future.

use std::pin::pin;
use std::time::Duration;

use smol::Timer;

/// Runs `future` for at most `time_max`. Returns `None` if it has not finished by then.
pub async fn timeout<T>(time_max: Duration, future: impl Future<Output = T>) -> Option<T> {
    // Without the pin, each block that the future moves through would reserve room for it.
    let future = pin!(future);
    let late = async {
        Timer::after(time_max).await;
        None
    };
    smol::future::or(async { Some(future.await) }, late).await
}
