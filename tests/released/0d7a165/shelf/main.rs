//! Stores one of everything. This program wrote `0d7a165-objects.tar.gz`.

use std::collections::BTreeMap;

use fogfun::PersistedTable;
use fogfun::jiff::Timestamp;
use fogfun::objects::prelude::*;
use serde::{Deserialize, Serialize};

const YEAR: Duration = Duration::from_secs(365 * 86_400);

#[derive(Debug, Default, Serialize, Deserialize)]
enum Phase {
    #[default]
    Empty,
    Filled {
        by: String,
    },
}

#[derive(Debug, Default, State)]
struct Shelf {
    #[publish("shelf/{id}/count")]
    count: u32,
    large: u64,
    kilos: f64,
    open: bool,
    label: String,
    missing: Option<i64>,
    since: Option<Timestamp>,
    bytes: Vec<u8>,
    prices: BTreeMap<String, i32>,
    phase: Phase,
}

#[function("sample/shelf")]
impl Shelf {
    const STOCK: PersistedTable<String, i64> = PersistedTable::new("stock");
    const DAYS: Windows = Windows::tumbling("days", Duration::from_secs(86_400)).with_silence(YEAR);
    const SUPPLIER: Service<u32, u64> = Service::post("sample/supplier", "${SUPPLIER}");
    const OUT: Output<String> = Output::new("out/{id}/{what}").retain();

    #[on("shelf/{id}/fill")]
    fn fill(&mut self, cx: &mut Cx<Self>) -> Result {
        *self = Self {
            count: self.count + 1,
            large: u64::MAX,
            kilos: 0.1 + 0.2,
            open: true,
            label: "Süd".into(),
            missing: None,
            since: Some(Timestamp::from_second(1_780_000_000)?),
            bytes: vec![0, 255],
            prices: [("tea".into(), -3)].into(),
            phase: Phase::Filled { by: "ann".into() },
        };
        Self::STOCK.set(cx, &"rice".to_string(), 2)?;
        Self::STOCK.set(cx, &"tea".to_string(), 7)?;
        for number in [17, 18] {
            cx.after(50 * YEAR, cx.me().remind(number).key(number));
        }
        cx.ask(Self::SUPPLIER.with(12), 50 * YEAR, cx.me().ordered("tea".into()));
        Ok(())
    }

    #[on("shelf/{id}/weigh")]
    fn weigh(&self, cx: &mut Cx<Self>, (seconds, kilos): (i64, f64)) -> Result {
        Ok(Self::DAYS.add_at(cx, Timestamp::from_second(seconds)?, kilos)?)
    }

    #[on("shelf/{id}/show")]
    fn show(&self, cx: &mut Cx<Self>) -> Result {
        let stock = Self::STOCK.entries(cx)?;
        cx.publish(Self::OUT.fill("what", "fields"), format!("{self:?} {stock:?}"));
        Ok(())
    }

    /// Replaces the timer with this key by one that is due now.
    #[on("shelf/{id}/hurry")]
    fn hurry(&self, cx: &mut Cx<Self>, number: u32) {
        cx.after(Duration::from_millis(1), cx.me().remind(number).key(number));
    }

    fn remind(&self, cx: &mut Cx<Self>, number: u32) {
        cx.publish(Self::OUT.fill("what", "timer"), format!("reminder {number}"));
    }

    #[on_window(Self::DAYS)]
    fn day(&self, cx: &mut Cx<Self>, day: Window) {
        cx.publish(
            Self::OUT.fill("what", "window"),
            format!("{} {} {}", day.start.timestamp(), day.value.count, day.value.sum),
        );
    }

    #[then]
    fn ordered(&self, cx: &mut Cx<Self>, receipt: Answer<u64>, article: String) {
        cx.publish(
            Self::OUT.fill("what", "answer"),
            format!("{article} {:?}", receipt.map_err(|it| it.to_string())),
        );
    }
}

fn main() -> std::process::ExitCode {
    fogfun::run(App::new("sample").zone("UTC").with::<Shelf>().into())
}
