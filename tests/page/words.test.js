// Promise: the page words each call once, and shows what an object keeps.
// The tests run the classes of estate/app.py on a real node, and Chromium.
"use strict";

const assert = require("assert/strict");
const fs = require("fs");
const { estate, inspect, promise, until } = require("./estate");

/** The times and delays in a row's text. */
const TIMES = /(?:[A-Z]\w+day\s)?\d\d:\d\d:\d\d| in \d+\s\w+/;

const callsOf = async (address) => (await estate.read(`why/estate/${address}?max=500`)).calls;
const hasReceipt = (id) => until(async () => (await callsOf(`cart/${id}`)).some(({ sent }) => sent.some(({ topic }) => topic === `receipt/${id}`)));

promise("the search finds each line of each row", async ({ page, open }) => {
    estate.publish("office/bath", "19.5");
    estate.publish("tank/t/fill", "2345.6789");
    estate.publish("tank/t", "0.7", "null");
    estate.publish("gate/g", "ada");
    estate.publish("till/t", '{"cents": -1}', "{");
    estate.publish("boiler/b", "60");
    estate.publish("oven/o/fill", "20");
    estate.publish("cart/c", "2345");
    estate.publish("cart/c/pay", "visa");
    await hasReceipt("c");
    await until(async () => (await estate.read("now")).waiting_count === 0);

    const { calls } = await estate.read("why");
    await open("why");
    await page.locator(".call").first().waitFor();
    const rows = await page.locator(".call > summary").evaluateAll((all) =>
        all.map((row) => [...row.querySelectorAll("div > :not(.more)")].map((line) => line.textContent)));
    const all = rows.flat().join("|");
    for (const words of ["2,345", "window items", "on_forget", "from office/bath", "to receipt/c 2345", "flow None → 2,345.679", "0.7 → None", "from price"]) {
        assert.ok(all.includes(words), `${words} in ${all}`);
    }

    for (const [i, lines] of rows.entries()) {
        for (const find of lines.flatMap((line) => line.split(TIMES))) {
            const found = await estate.read(`why?${new URLSearchParams({ find })}`);
            assert.ok(found.calls.some(({ order, id }) => order === calls[i].order && id === calls[i].id), find);
        }
    }
    await inspect(page, "rows");
});

promise("an opened row has words and local times, and on_forget leads to the record that has ended the object", async ({ page, open }) => {
    estate.publish("cart/d", "7");
    estate.publish("cart/d/pay", "amex");
    await hasReceipt("d");

    await open("why/estate/cart/d");
    const last = page.locator(".call", { hasText: "to receipt/d" });
    await last.locator("time").first().click();
    assert.match(await last.locator(".causes li").last().textContent(), /received paid amex, from cart\/d\/pay$/);
    const shown = (await page.locator(".full").allTextContents()).join();
    assert.doesNotMatch(shown, /base64|"start"|UTC|\dZ/);
    assert.match(shown, /window items: count 1, mean 7.0 \(from \S*\s?\d\d:30:00 to/);
    await inspect(page, "ending");
}, { timezoneId: "Asia/Kolkata" });

promise("an ended object that waits is listed with its fields and its question", async ({ page, open, sees }) => {
    fs.writeFileSync(estate.lock, "");
    try {
        estate.publish("cart/waiting", "4711");
        estate.publish("cart/waiting/pay", "visa");
        await open("ids/estate/cart?find=4,711");
        await page.locator(".objects tr", { hasText: /waiting4,711ended: priced\(\) waits for an answer/ }).waitFor();
        await page.getByRole("link", { name: "cart/waiting" }).click();
        await page.locator(".one", { hasText: /Ended at .*priced\(\) waits for an answercents4,711/ }).waitFor();
        assert.doesNotMatch(await page.locator(".one").textContent(), /cents0/);
        await inspect(page, "ended");
    } finally {
        fs.rmSync(estate.lock);
    }
    await open("ids/estate/cart?find=4,711");
    await sees("0 cart objects");
});

promise("a history shows its newest items with their names, and the rest on request", async ({ page, open, button }) => {
    estate.publish("oven/long/fill", "700");
    await open("ids/estate/oven/long");
    const items = page.locator(".entries li");
    await items.first().waitFor();
    assert.deepEqual((await items.allTextContents()).slice(0, 2), ["second699celsius349.5", "second698celsius349"]);
    await inspect(page, "history");

    await button("Show all 600").click();
    await items.nth(599).waitFor();
    assert.equal(await items.last().textContent(), "second100celsius50");
});

promise("a refused Undo keeps the value from before, and can be tried again", async ({ page, open, sees, button }) => {
    estate.publish("van/undone", "1.5");
    await open("ids/estate/van/undone");
    await button("Edit latitude").click();
    await page.getByLabel("New value of latitude").fill("2.5");
    await button("Save").click();
    await sees("Changed. Before: 1.5");
    estate.run(["state", "set", "estate/van", "undone", "latitude", "3.5"]);

    await button("Undo").click();
    await sees("Undo again to overwrite it. Before: 1.5");
    await button("Undo").click();
    await until(async () => await estate.stored("van/undone/latitude") === "1.5");
});

promise("the keyboard keeps its place after Send, and Escape closes a form", async ({ page, open, sees, button }) => {
    const focused = () => page.evaluate(() => document.activeElement.textContent);
    estate.publish("van/keys", "1.5");
    await open("ids/estate/van/keys");
    await button("Edit latitude").press("Enter");
    await page.getByLabel("New value of latitude").press("Escape");
    assert.equal(await page.getByLabel("New value of latitude").count(), 0);
    assert.equal(await focused(), "Edit");

    await button("Send a test message").press("Enter");
    await button("Send").press("Enter");
    await sees("Sent.");
    assert.equal(await focused(), "Send");
    await page.keyboard.press("Escape");
    assert.equal(await focused(), "Send a test message");
});

promise("after a crash, a chart has the value that the lost calls have stored", async ({ page, open }) => {
    const burns = async (text) => {
        estate.publish("oven/crash/burning", text);
        await until(async () => await estate.stored("oven/crash/burning") === text);
    };
    await burns("true");
    await estate.stop();
    await estate.start();
    await burns("false");
    await estate.stop("SIGKILL");
    await estate.start();
    estate.publish("oven/crash/fill", "1");
    await until(async () => await estate.stored("oven/crash/samples") != null);

    await open("why/estate/oven/crash");
    await page.getByRole("img", { name: /^burning: no since/ }).waitFor();
});
