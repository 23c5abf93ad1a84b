//! Tills that write sales to PostgreSQL and look up customers through `psql`, for tests/trials/database. Its
//! `app.py` does the same.
//!
//! `DATABASE` is the address of the database, and `PORT` is the port for requests.

use std::io::Write as _;
use std::process::{Command, ExitCode, Stdio};

use fogfun::FunctionError;
use fogfun::objects::Delivery;
use fogfun::objects::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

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
    last_card: i64,
    answers: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Customer {
    name: String,
    till: String,
}

#[function("shop/till")]
impl Till {
    #[egress(batch = 50)]
    const BOOKS: Output<i64> = Output::to("shop/books", write);
    const LOOKUP: Service<i64, Option<Customer>> = Service::to("shop/lookup", find_customer);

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

    #[on_request]
    fn scan(&mut self, cx: &mut Cx<Self>, cards: i64) {
        for _ in 0..cards {
            self.last_card += 1;
            cx.ask(Self::LOOKUP.with(self.last_card), Duration::from_hours(1), cx.me().found(self.last_card));
        }
    }

    #[then]
    fn found(&mut self, customer: Answer<Option<Customer>>, card: i64) {
        let answer = match customer {
            Ok(Some(Customer { name, till })) => format!("{name} at {till}"),
            Ok(None) => "unknown".to_owned(),
            Err(failed) => failed.reason,
        };
        self.answers.push(format!("{card}: {answer}"));
    }

    #[on_request]
    fn show_answers(&self) -> Vec<String> {
        self.answers.clone()
    }
}

fn write(sales: Vec<Delivery<i64>>) -> Result {
    let rows = json!(sales.iter().map(|sale| (&sale.key, &sale.id, sale.value)).collect::<Vec<_>>());
    run_script(WRITE, &rows)?;
    Ok(())
}

fn find_customer(Delivery { key, id, value: card, .. }: Delivery<i64>) -> Result<Option<Customer>> {
    let printed = run_script(FIND, &json!([key, id, card]))?;
    match printed.trim_end().split_once('|') {
        None => Ok(None),
        Some((_, "t")) => reject("the card is blocked"),
        Some((name, _)) => Ok(Some(Customer { name: name.to_owned(), till: id })),
    }
}

/// Runs SQL, in which `:'json'` stands for that argument. Returns the rows, with `|` between their columns.
fn run_script(script: &str, json: &Value) -> Result<String> {
    let address = std::env::var("DATABASE").map_err(|_| "set DATABASE to the address of PostgreSQL")?;
    let mut psql = Command::new("psql")
        .args(["--no-psqlrc", "--quiet", "--no-align", "--tuples-only"])
        .args(["--set=ON_ERROR_STOP=1", &format!("--set=json={json}")])
        .arg(address)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;

    // The pipe is broken if `psql` could not connect, and its own error then says more.
    let piped = psql.stdin.take().map(|mut input| input.write_all(script.as_bytes()));
    let output = psql.wait_with_output()?;
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.success() {
        piped.transpose()?;
        Ok(String::from_utf8(output.stdout)?)
    } else if error.contains("violates check constraint") {
        Err(FunctionError::terminal(error))
    } else {
        Err(std::io::Error::other(error).into())
    }
}

/// The trial locks the table `gate` to stop a call after its commit.
const WRITE: &str = "
INSERT INTO sales (key, till, number)
    SELECT sale->>0, sale->>1, (sale->>2)::integer FROM json_array_elements(:'json') AS sale
    ON CONFLICT (key) DO NOTHING;
SELECT FROM gate;
";

const FIND: &str = "
INSERT INTO lookups SELECT it->>0, it->>1, (it->>2)::integer FROM CAST(:'json' AS json) AS it;
SELECT name, is_blocked FROM customers WHERE card = (CAST(:'json' AS json)->>2)::integer;
";
