// Promise: the page tells the truth about skipped records, old code, a dry run, a refused key, and times.
// The tests run Python classes on real nodes, and Chromium.
"use strict";

const assert = require("assert/strict");
const { spawn } = require("child_process");
const { once } = require("events");
const fs = require("fs");
const path = require("path");
const { estate, inspect, promise, until } = require("./estate");
const { freePort } = require("./ports");

const DAY_MS = 86_400_000;

promise("skipped records lead to their reason and their retry, which leaves dead letters alone", async ({ page, open, sees }) => {
    estate.publish("till/bar", '{"cents": 5}', ...Array(5).fill('{"euros": 1}'));
    await open("now");
    await page.getByRole("link", { name: /5 skipped records/ }).waitFor();
    assert.doesNotMatch(await page.locator("main").textContent(), /dead letter/);
    await page.getByRole("link").getByText("5 skipped records").click();
    await sees("5 skipped records at till");
    assert.match(await page.locator(".skipped").textContent(), /till\/bar.*cents/);
    await inspect(page, "skipped");

    estate.publish("till/bar", '{"cents": -1}');
    await sees("a refund is skipped");
    await page.locator(".skipped").getByRole("button", { name: "Send again" }).click();
    await sees("5 records sent again");
});

promise("a method that only skips records shows the reason, although they are not kept", async ({ open, sees }) => {
    estate.publish("sensors", '{"id": "new", "levle": 1}');
    await open("now");
    await sees(/Sensor.measured needs level/);
});

promise("a window has its figures first and local times, and a far timer has its year", async ({ page, open, sees }) => {
    estate.publish("boiler/cellar", "60", "70");
    await open("ids/estate/boiler/cellar");
    await sees("count 2");
    const { states, timers } = await estate.read("state/estate/boiler/cellar");
    const [, start] = states.find(({ value }) => value.call_parts).value.call_parts;
    const local = new Date(start).toLocaleTimeString("en-GB", { timeZone: "Asia/Kathmandu" });
    const row = await page.locator(".state .pairs", { hasText: "open window" }).first().textContent();
    assert.match(row, new RegExp(`^open window: count 2, mean 65.0 \\(from \\D*${local} to \\D*${local}\\)`));
    await inspect(page, "window");

    const { due_ms: due } = timers.find((timer) => timer.due_ms > Date.now() + 399 * DAY_MS);
    const year = new Date(due).toLocaleDateString("en-GB", { timeZone: "Asia/Kathmandu", year: "numeric" });
    await page.locator(".timer", { hasText: year }).first().waitFor();
}, { timezoneId: "Asia/Kathmandu" });

promise("a refused key is called refused, and a missing key is not", async ({ page, sees }) => {
    await page.goto(estate.address);
    await sees("Open this page with its link");
    assert.equal(await page.getByText("refused").count(), 0);
    await page.goto(`${estate.address}#key=${"0".repeat(32)}`);
    await sees("The node has refused this browser's key.");
});

const LAMP = `from fogfun import App, Function, on
app = App("flat")
class Lamp(Function, app=app):
    level: int = 0
    @on("lamp/{id}")
    def dimmed(self, level: int):
        self.level = level
`;

promise("the page of dev tells a dry run, an edit that was not loaded, and calls that raise", async ({ page, sees }) => {
    const directory = path.join(estate.directory, "dev");
    const save = (code) => fs.writeFileSync(path.join(directory, "app.py"), code);
    fs.mkdirSync(directory);
    fs.copyFileSync(path.join(__dirname, "estate/module.yaml"), path.join(directory, "module.yaml"));
    save(LAMP);
    // A dry run subscribes at the listener of the running node.
    const env = { ...process.env, PORT: estate.port };
    const dev = spawn("fogfun", ["dev", "--dry-run", "--page", await freePort()], { cwd: directory, env });
    const exited = once(dev, "exit");
    let printed = "";
    for (const output of [dev.stdout, dev.stderr]) output.on("data", (text) => { printed += text; });

    try {
        await until(() => /#key=\w+\n/.test(printed));
        await page.goto(printed.match(/http\S+#key=\w+/)[0]);
        await sees("This is a dry run.");
        dev.stdin.write("lamp/hall 1\n");
        await sees("All is well");

        save(LAMP.replace("def dimmed", "dfe dimmed"));
        await sees("the previous code still runs");
        assert.match(await page.locator(".needs").textContent(), /SyntaxError/);
        await inspect(page, "not-reloaded");
        save(LAMP);
        await sees("All is well");

        printed = "";
        save(LAMP.replace("= level", "= level // 0"));
        await until(() => printed.includes("is serving"));
        for (let id = 0; id < 20; id += 1) dev.stdin.write(`lamp/${id} 1\n`);
        await sees("Running, but the calls of flat/lamp fail");
    } finally {
        dev.kill();
        await exited;
    }
});
