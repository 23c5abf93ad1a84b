//! Recurring billing: a subscription charges every 30 days, and tries a failed payment again.
//!
//! This is `app.py` with objects in Rust. Either continues the data directory of the other.

use fogfun::jiff::Timestamp;
use fogfun::objects::prelude::*;
use serde::{Deserialize, Serialize};

const DAY: Duration = Duration::from_secs(24 * 3600);
const PERIOD: Duration = DAY.saturating_mul(30);
const RETRIES: [Duration; 2] = [DAY, DAY.saturating_mul(3)];

#[derive(Serialize)]
struct Charge {
    customer: String,
    amount: String,
}

#[derive(Deserialize)]
struct Receipt {
    #[expect(dead_code, reason = "an answer without a number is not a receipt")]
    number: u64,
}

#[derive(Default, State)]
struct Subscription {
    /// A decimal number, which the bank gets as it is.
    price: Option<String>,
    paid_until: Option<Timestamp>,
    is_charging: bool,
    failures: usize,
}

#[function("billing/subscription")]
impl Subscription {
    const BANK: Service<Charge, Receipt> =
        Service::post("billing/bank", "${BANK_URL:-http://127.0.0.1:8000/charges}");
    const CUSTOMER: Output<String> = Output::new("customers/{id}/notice");
    const ACCOUNTANT: Output<String> = Output::new("accounts/{id}/unclear");

    #[on_request]
    fn start(&mut self, cx: &mut Cx<Self>, price: String) -> Reply<String> {
        if self.price.is_some() {
            return Reply::now("running already");
        }

        self.price = Some(price);
        self.failures = 0;
        let now = cx.now().timestamp();
        if let Some(paid_until) = self.paid_until.filter(|paid_until| *paid_until > now) {
            cx.at(paid_until, cx.me().charge());
            return Reply::now("resumed");
        }

        self.paid_until = Some(now);
        self.charge(cx)
    }

    #[on_request]
    fn stop(&mut self, cx: &mut Cx<Self>) -> String {
        self.price = None;
        cx.cancel(cx.me().charge());
        "stopped".to_owned()
    }

    fn charge(&mut self, cx: &mut Cx<Self>) -> Reply<String> {
        let amount = match &self.price {
            Some(price) if !self.is_charging => price.clone(),
            _ => return Reply::now("nothing to charge"),
        };
        self.is_charging = true;
        let charge = Charge { customer: cx.id().to_owned(), amount };
        cx.ask_and_reply(Self::BANK.with(charge), Duration::from_secs(3600), cx.me().charged())
    }

    #[then]
    fn charged(&mut self, cx: &mut Cx<Self>, receipt: Answer<Receipt>) -> Result<String> {
        self.is_charging = false;
        let notice = match receipt {
            Ok(_) => self.extend(cx)?,
            Err(failed) if failed.is_rejected => self.retry_or_end(cx),
            Err(failed) => {
                // The bank may have charged the customer, so another attempt could do that twice.
                cx.publish(Self::ACCOUNTANT, failed.reason);
                self.extend(cx)?
            }
        };
        cx.publish(Self::CUSTOMER, &notice);
        Ok(notice)
    }
}

/// These helpers are not messages.
impl Subscription {
    fn extend(&mut self, cx: &mut Cx<Self>) -> Result<String> {
        self.failures = 0;
        // A late payment does not shift the following ones.
        let paid_until = self.paid_until.unwrap_or(cx.now().timestamp()).checked_add(PERIOD)?;
        self.paid_until = Some(paid_until);
        cx.at(paid_until, cx.me().charge());
        Ok(format!("valid until {}", cx.now().time_zone().to_datetime(paid_until).date()))
    }

    fn retry_or_end(&mut self, cx: &mut Cx<Self>) -> String {
        let Some(delay) = RETRIES.get(self.failures) else {
            self.stop(cx);
            return "the subscription has ended".to_owned();
        };
        cx.after(*delay, cx.me().charge());
        self.failures += 1;
        "the payment has failed".to_owned()
    }
}

fn app() -> App {
    App::new("billing").with::<Subscription>()
}

fn main() -> std::process::ExitCode {
    fogfun::run(app().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const BANK: &str = "billing/bank";
    const NOTICE: &str = "customers/ada/notice";

    fn started() -> Result<Harness> {
        let mut harness = Harness::new(app())?.starting_at("2027-01-01T12:00:00Z")?;
        let effects = harness.request("/billing/subscription/ada/start", r#"{"price": "9.90"}"#)?;
        assert_eq!(effects.asked, [(BANK, r#"{"customer":"ada","amount":"9.90"}"#)]);
        Ok(harness)
    }

    #[test]
    fn a_late_payment_keeps_the_rhythm() -> Result {
        let mut harness = started()?;
        assert_eq!(harness.answer_with(BANK, 402, "")?.reply.as_deref(), Some("the payment has failed"));
        assert_eq!(harness.advance(DAY)?.asked.len(), 1);
        assert_eq!(harness.answer(BANK, r#"{"number": 1}"#)?.published, [(NOTICE, "valid until 2027-01-31")]);
        assert_eq!(harness.advance(DAY * 28)?.asked.len(), 0);
        assert_eq!(harness.advance(DAY)?.asked.len(), 1);
        Ok(())
    }

    #[test]
    fn the_third_failure_ends_the_subscription() -> Result {
        let mut harness = started()?;
        for delay in RETRIES {
            harness.answer_with(BANK, 402, "")?;
            assert_eq!(harness.advance(delay)?.asked.len(), 1);
        }
        assert_eq!(harness.answer_with(BANK, 402, "")?.published, [(NOTICE, "the subscription has ended")]);
        assert_eq!(harness.advance(DAY * 90)?.asked.len(), 0);
        Ok(())
    }

    #[test]
    fn a_charge_without_an_answer_is_not_repeated() -> Result {
        let effects = started()?.advance(DAY * 29)?;
        assert_eq!(effects.published[0], ("accounts/ada/unclear", "the timeout has passed"));
        assert_eq!(effects.asked.len(), 0);
        Ok(())
    }
}
