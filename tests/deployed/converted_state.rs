//! Promise: `--back` names the stored values that the earlier code would not read, and asks first.

use super::on_board;

/// Deploys a meter that counts Wh, and bills its first reading. `bill WH` prints what a reading has added.
const METER: &str = r#"
    cat >app.py <<'END'
import os
from fogfun import App, Function, on_request

app = App("home")

class Room(Function, app=app):
    meter: int = 0

    @on_request
    def count(self) -> int:
        wh = int(open("/run/meter").read())
        used = wh - self.meter
        self.meter = wh
        return used
END
    bill() { echo "$1" >/run/meter; call count; }
    deploy 0 attic
    bill 900000
"#;

/// Converts the meter to kWh as the guide's recipe does, and adds a field that never gets a value.
const UPDATE: &str = r#"
    sed -i '/^    @on_request/,$d' app.py
    cat >>app.py <<'END'
    meter_kwh: float = 0
    label: str = ""

    @on_request
    def count(self) -> int:
        if self.meter > round(self.meter_kwh * 1000):
            self.meter_kwh = self.meter / 1000
        wh = int(open("/run/meter").read())
        used = wh - round(self.meter_kwh * 1000)
        self.meter_kwh = wh / 1000
        self.meter = wh
        return used
END
    deploy 0
"#;

#[test]
fn an_update_back_and_the_update_again_bill_right() {
    let script = r#"test "$(bill 901000)" = 1000
        starts=$(</run/starts)
        deploy 0 --back --dry-run
        said 'Room.meter_kwh of home/room' && ! said Room.label && ! said 'cannot tell' || exit 1
        deploy 1 --back
        said Room.meter_kwh && said 'add --yes' && test "$starts" = "$(</run/starts)" || exit 1

        deploy 0 --back --yes
        test "$(bill 903000)" = 2000
        deploy 0
        test "$(bill 906000)" = 3000"#;
    on_board(&[METER, UPDATE, script].concat());
}

#[test]
fn back_asks_on_a_terminal_even_if_the_node_is_stopped() {
    let script = r#"bill 901000
        answer() { script --quiet --return --command '"$FOGFUN" deploy --back' /dev/null <<<"$1" >../said; }
        systemctl stop fogfun
        ! answer n && said 'Room.meter_kwh of home/room' && said 'Go back anyway?' || exit 1
        grep meter_kwh /opt/fogfun/[0-9]*/app/app.py
        answer y
        ! grep meter_kwh /opt/fogfun/[0-9]*/app/app.py"#;
    on_board(&[METER, UPDATE, script].concat());
}

#[test]
fn back_asks_nothing_while_the_new_fields_have_no_values() {
    on_board(&[METER, UPDATE, "deploy 0 --back\n! said Room.meter_kwh && ! said 'not recorded'"].concat());
}

#[test]
fn the_return_from_a_version_that_has_not_started_asks_nothing() {
    let script = r#"bill 901000
        echo 'assert os.getcwd().endswith("home")' >>app.py
        deploy 1
        said 'the boards run the old application' && ! said --yes || exit 1
        deploy 0 --back
        said 'runs already'
        deploy 1 --back
        said Room.meter_kwh"#;
    on_board(&[METER, UPDATE, script].concat());
}
