// Promise: the live page works with a real node. The test runs the fridge example, Mosquitto and Chromium.
"use strict";

const assert = require("assert/strict");
const { execFileSync, spawn } = require("child_process");
const fs = require("fs");
const os = require("os");
const path = require("path");
const { after, before, test } = require("node:test");
const { chromium } = require("playwright-core");
const { freePort } = require("./ports");

const SECONDS = 1000;

let directory;
let browser;
const processes = [];
before(async () => {
    directory = fs.mkdtempSync(path.join(os.tmpdir(), "fogfun-page-"));
    browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--no-sandbox"] });
});
after(async () => {
    await browser.close();
    for (const one of processes.reverse()) {
        one.kill();
        await new Promise((resolve) => (one.exitCode ?? one.signalCode) === null ? one.once("exit", resolve) : resolve());
    }
    fs.rmSync(directory, { recursive: true });
});

function start(program, args, environment) {
    const one = spawn(program, args, { env: { ...process.env, ...environment }, stdio: ["ignore", "ignore", "pipe"] });
    one.said = "";
    one.stderr.on("data", (text) => { one.said += text; });
    processes.push(one);
    return one;
}

async function until(what, holds) {
    for (const end = Date.now() + 120 * SECONDS; Date.now() < end;) {
        if (await holds()) return;
        await new Promise((resolve) => setTimeout(resolve, 100));
    }
    assert.fail(`${what}: ${processes.map(({ said }) => said).join("\n")}`);
}

test("a fridge is watched, broken, mended, and its message sent again", { timeout: 600 * SECONDS }, async () => {
    const broker = await freePort();
    fs.writeFileSync(path.join(directory, "mosquitto.conf"), `listener ${broker} 127.0.0.1\nallow_anonymous true\n`);
    const mosquitto = start("mosquitto", ["-c", path.join(directory, "mosquitto.conf")]);
    await until("the broker does not run", () => mosquitto.said.includes(" running"));
    const publish = (topic, text) => execFileSync("mosquitto_pub", ["-h", "127.0.0.1", "-p", broker, "-q", "2", "-t", topic, "-m", text]);
    const node = start(process.env.FRIDGE, ["run", "--data", path.join(directory, "data"), "--page", String(await freePort())], { BROKER: `127.0.0.1:${broker}` });
    const address = () => node.said.match(/http:\/\/127\.0\.0\.1:\d+\//)?.[0];
    await until("the node does not say where its page is", address);

    const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
    // After a slow answer a view pauses ten times as long, for up to 100 s.
    page.setDefaultTimeout(120 * SECONDS);
    const complaints = [];
    page.on("pageerror", (error) => complaints.push(error.stack));
    page.on("console", (message) => message.type() === "error" && !message.text().startsWith("Failed to load resource") && complaints.push(message.text()));
    const sees = (text) => page.getByText(text).filter({ visible: true }).first().waitFor();
    const picture = async (name) => process.env.PICTURES && page.screenshot({ path: `${process.env.PICTURES}/node-${name}.png` });

    await page.goto(`${address()}#key=${fs.readFileSync(path.join(directory, "data/page-key"), "utf8").trim()}`);
    await sees("Running, and waiting for a first message");
    await sees("mosquitto_pub");
    await picture("first");
    // The node says `ready` before it has subscribed, so only a reading that arrives shows that.
    await until("the node does not hear its broker", async () => {
        publish("fridge/kitchen/temperature", "4.5");
        return !await page.getByText("No message has arrived since the start").isVisible();
    });
    publish("fridge/kitchen/temperature", "9.5");
    await sees("All is well");
    // The timer lasts five seconds, which a busy machine may spend between two polls. So it is renewed.
    await until("the page shows no timer", async () => {
        if (await page.getByText("still-warm").first().isVisible()) return true;
        for (const reading of ["4.5", "9.5"]) publish("fridge/kitchen/temperature", reading);
        await page.waitForTimeout(SECONDS);
        return false;
    });
    await page.locator("text.rate").first().waitFor();
    await sees("No messages, results or timers are waiting");
    await picture("now");

    await page.keyboard.press("/");
    await page.keyboard.type("KITCH");
    await page.getByRole("link", { name: "fridge/kitchen" }).click();
    await page.getByRole("button", { name: "Edit statistics" }).click();
    const field = page.getByRole("textbox", { name: "New value of statistics" });
    const right = await field.inputValue();
    assert.match(right, /"last":9.5/);
    // Valid JSON that the function cannot decode.
    await field.fill("{\"count\": \"many\"}");
    await page.getByRole("button", { name: "Save" }).click();
    await sees("Changed. Before:");
    await picture("ids");

    publish("fridge/kitchen/temperature", "5.5");
    await page.getByRole("link", { name: "Now", exact: true }).click();
    await sees("Running, but 1 problem needs attention");
    await picture("fails");
    await page.getByRole("link", { name: "See why" }).click();
    await sees("The last call failed:");
    await picture("why");

    await page.getByRole("link", { name: "Open its state" }).click();
    await page.getByRole("button", { name: "Edit statistics" }).click();
    await field.fill(right);
    await page.getByRole("button", { name: "Save" }).click();
    await sees("Changed. Before:");
    await page.getByRole("link", { name: /^Dead letters/ }).click();
    await picture("letters");
    await page.getByRole("button", { name: "Send again" }).first().click();
    await sees("1 message sent again, with no new failure so far.");
    await sees("No dead letters");
    await page.getByRole("link", { name: "Why", exact: true }).click();
    await picture("all-calls");
    await page.goto(`${address()}#ids/example/fridge/kitchen`);
    await page.waitForFunction(() => /last5.5/.test(document.querySelector(".one")?.textContent));

    await page.getByRole("button", { name: "Send a test message" }).click();
    await page.getByRole("textbox", { name: "Message", exact: true }).fill("3.5");
    await page.getByRole("button", { name: "Send", exact: true }).click();
    await sees("Sent.");
    await page.waitForFunction(() => /last3.5/.test(document.querySelector(".one")?.textContent));
    await picture("test-message");
    await page.locator(".recent", { hasText: "3.5" }).waitFor();

    for (const id of ["shed-10", "shed-9"]) publish(`fridge/${id}/temperature`, "4");
    await page.getByRole("link", { name: "All ids" }).click();
    await page.getByRole("searchbox").fill("");
    const hasRows = (ids) => until(`the table lacks ${ids}`, async () => `${await page.locator(".objects strong").allTextContents()}` === ids);
    await hasRows("kitchen,shed-9,shed-10");
    await page.getByRole("button", { name: "Id", exact: true }).click();
    await hasRows("shed-10,shed-9,kitchen");
    await page.getByRole("searchbox").fill("last 4,");
    await hasRows("shed-10,shed-9");
    await page.reload();
    await hasRows("shed-10,shed-9");
    await picture("table");
    await page.getByRole("link", { name: "fridge/shed-9" }).click();
    await page.getByRole("button", { name: "Remove…" }).click();
    await page.getByRole("button", { name: "Remove", exact: true }).click();
    await sees("Removed.");
    await until("the state stays", async () => await page.getByRole("button", { name: "Edit statistics" }).count() === 0);

    publish("fridge/kitchen/temperature", "<b>warm</b>");
    await page.getByRole("link", { name: /^Dead letters/ }).click();
    await sees("<b>warm</b>");
    await picture("letters-strange");
    await page.getByRole("button", { name: "Drop…" }).click();
    await page.locator(".drop").click();
    await sees("1 message dropped.");
    await page.getByRole("link", { name: "Boards", exact: true }).click();
    await sees("One board");
    await picture("boards");
    assert.deepEqual(complaints, []);
});
