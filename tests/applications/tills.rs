//! Tills whose sales reach PostgreSQL through `psql`, for tests/trials/database. Its `app.py` does the same.
//!
//! `DATABASE` is the address of the database, and `PORT` is the port for requests.

use std::io::Write as _;
use std::process::{Command, ExitCode, Stdio};

use fogfun::FunctionError;
use fogfun::objects::Delivery;
use fogfun::objects::prelude::*;
use serde_json::json;

fn main() -> ExitCode {
    let mut app = App::new("shop").with::<Till>();
    // Commands such as `status` run without the variable.
    if let Some(port) = std::env::var("PORT").ok().and_then(|port| port.parse().ok()) {
        app = app.port(port);
    }
    fogfun::run(app.into())
}

#[derive(Default, State)]
struct Till {
    count: i64,
}

#[function("shop/till")]
impl Till {
    #[egress(batch = 50)]
    const BOOKS: Output<i64> = Output::to("shop/books", write);

    #[on_request]
    fn sell(&mut self, cx: &mut Cx<Self>, sales: i64) {
        for _ in 0..sales {
            self.count += 1;
            cx.publish(Self::BOOKS, self.count);
        }
    }

    #[on_request]
    fn refund(&self, cx: &mut Cx<Self>, cents: i64) {
        cx.publish(Self::BOOKS, -cents);
    }
}

fn write(sales: Vec<Delivery<i64>>) -> Result {
    let address = std::env::var("DATABASE").map_err(|_| "set DATABASE to the address of PostgreSQL")?;
    let rows = json!(sales.iter().map(|sale| (&sale.key, &sale.id, sale.value)).collect::<Vec<_>>());
    let mut psql = Command::new("psql")
        .args(["--no-psqlrc", "--set=ON_ERROR_STOP=1", &format!("--set=rows={rows}")])
        .arg(address)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;

    // The pipe is broken if `psql` could not connect, and its own error then says more.
    let piped = psql.stdin.take().map(|mut input| input.write_all(SCRIPT.as_bytes()));
    let output = psql.wait_with_output()?;
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.success() {
        piped.transpose()?;
        Ok(())
    } else if error.contains("violates check constraint") {
        Err(FunctionError::terminal(error))
    } else {
        Err(std::io::Error::other(error).into())
    }
}

/// The trial locks the table `gate` to stop a call after its commit.
const SCRIPT: &str = "
INSERT INTO sales (key, till, number)
    SELECT sale->>0, sale->>1, (sale->>2)::integer FROM json_array_elements(:'rows') AS sale
    ON CONFLICT (key) DO NOTHING;
SELECT FROM gate;
";
