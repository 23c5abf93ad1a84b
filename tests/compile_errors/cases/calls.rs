//! Mistakes in calls and questions.

use fogfun::objects::prelude::*;

#[derive(Default, State)]
struct Stock {
    sold: u32,
}

#[function("shop/stock")]
impl Stock {
    fn reserve(&mut self, count: u32) -> Result<u32> {
        self.sold += count;
        Ok(self.sold)
    }

    #[then]
    fn counted(&self, _count: Answer<u32>) {}
}

#[derive(Default, State)]
struct Order;

#[function("shop/order")]
impl Order {
    const REPORT: Output<String> = Output::new("order/{id}/report");
    const BANK: Service<u32, u64> = Service::post("shop/bank", "http://bank/charges");

    fn wrong_method(&self, cx: &mut Cx<Self>) {
        cx.send(Stock::of("tea").reserv(1));
    }

    fn wrong_argument(&self, cx: &mut Cx<Self>) {
        cx.send(Stock::of("tea").reserve("1"));
    }

    fn wrong_result(&self, cx: &mut Cx<Self>) {
        cx.publish(Self::REPORT, 1.5_f64);
    }

    fn wrong_answer(&self, cx: &mut Cx<Self>) {
        cx.ask(Self::BANK.with(990), Duration::from_secs(5), cx.me().reserved());
    }

    fn continuation_of_another_object(&self, cx: &mut Cx<Self>) {
        cx.ask(Stock::of("tea").reserve(1), Duration::from_secs(5), Stock::of("tea").counted());
    }

    fn message_as_continuation(&self, cx: &mut Cx<Self>) {
        cx.ask(Stock::of("tea").reserve(1), Duration::from_secs(5), cx.me().wrong_method());
    }

    fn no_question(&self, cx: &mut Cx<Self>) {
        cx.ask(Self::BANK, Duration::from_secs(5), cx.me().reserved());
    }

    #[then]
    fn reserved(&self, _count: Answer<u32>) {}
}

fn main() {}
