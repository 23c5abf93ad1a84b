//! An object knows the tables and buffers that its `impl` declares.

use fogfun::objects::prelude::*;

use super::{HOUR, harness};

#[derive(Default, State)]
struct Gate {
    reports: u32,
}

#[function("home/gate")]
impl Gate {
    const SEEN: PersistedTable<String, i64> = PersistedTable::new("seen");
    const LOG: PersistedAppendingBuffer<i64> = PersistedAppendingBuffer::new("log");
    #[cfg(not(test))]
    const ABSENT: PersistedTable<String, i64> = PersistedTable::new("absent");

    #[on("badge/{id}")]
    fn badge(&self, cx: &mut Cx<Self>, name: String) -> Result {
        if name == "none" { Self::SEEN.clear(cx) } else { Self::SEEN.set(cx, &name, 1) }
    }

    #[on("log/{id}")]
    fn log(&self, cx: &mut Cx<Self>, number: i64) -> Result {
        Self::LOG.append(cx, number)
    }

    #[on_schedule(every = HOUR)]
    fn report(&mut self) {
        self.reports += 1;
    }
}

#[test]
fn a_schedule_calls_each_object_that_has_an_entry_in_a_table_or_buffer() -> Result {
    let mut home = harness::<Gate>();
    for (topic, payload) in
        [("badge/table", "ann"), ("log/buffer", "1"), ("badge/empty", "ann"), ("badge/empty", "none")]
    {
        home.publish(topic, payload)?;
    }
    home.advance(HOUR)?;
    for (id, reports) in [("table", 1), ("buffer", 1), ("empty", 0)] {
        assert_eq!(home.object::<Gate>(id)?.reports, reports, "{id}");
    }
    Ok(())
}
