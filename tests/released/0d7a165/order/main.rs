//! An order asks the stock and the customer at once, and then a bank.

use fogfun::objects::prelude::*;

#[derive(serde::Deserialize)]
struct Place {
    article: String,
    count: u32,
    customer: String,
}

#[derive(Default, State)]
struct Stock {
    sold: u32,
}

#[function("shop/stock")]
impl Stock {
    fn reserve(&mut self, count: u32) -> Result<u32> {
        if count > 100 - self.sold {
            return reject(format!("only {} are left", 100 - self.sold));
        }
        self.sold += count;
        Ok(count * 1000)
    }

    fn release(&mut self, count: u32) {
        self.sold -= count;
    }
}

#[derive(Default, State)]
struct Customer {
    orders: u32,
}

#[function("shop/customer")]
impl Customer {
    fn discount(&mut self) -> u32 {
        self.orders += 1;
        if self.orders > 1 { 10 } else { 0 }
    }
}

#[derive(Default, State)]
struct Order;

#[function("shop/order")]
impl Order {
    const BANK: Service<u32, u64> = Service::post("shop/bank", "${BANK_URL:-http://127.0.0.1:8000/charges}");
    const REPORT: Output<String> = Output::new("order/{id}/report");

    #[on("order/{id}/place")]
    fn place(&self, cx: &mut Cx<Self>, Place { article, count, customer }: Place) {
        let both = (Stock::of(&article).reserve(count), Customer::of(customer).discount());
        cx.ask(both, Duration::from_secs(60), cx.me().priced(article, count));
    }

    #[then]
    fn priced(&self, cx: &mut Cx<Self>, both: (Answer<u32>, Answer<u32>), article: String, count: u32) {
        match both {
            (Err(failed), _) => cx.publish(Self::REPORT, format!("no {article}: {failed}")),
            (Ok(cents), percent) => {
                let charge = Self::BANK.with(cents * (100 - percent.unwrap_or(0)) / 100);
                cx.ask(charge, Duration::from_secs(60), cx.me().charged(article, count));
            }
        }
    }

    #[then]
    fn charged(&self, cx: &mut Cx<Self>, receipt: Answer<u64>, article: String, count: u32) {
        match receipt {
            Ok(number) => cx.publish(Self::REPORT, format!("paid with {number}")),
            Err(failed) if failed.is_rejected => {
                cx.send(Stock::of(article).release(count));
                cx.publish(Self::REPORT, "declined");
            }
            Err(_) => cx.publish(Self::REPORT, "unknown"),
        }
    }
}

fn main() -> std::process::ExitCode {
    fogfun::run(App::new("shop").with::<Stock>().with::<Customer>().with::<Order>().into())
}
