// Promise: the causes and the charts that the page shows are those of the recorded calls, whatever the search.
// The tests run the classes of estate/app.py on a real node, and Chromium.
"use strict";

const assert = require("assert/strict");
const { setTimeout: sleep } = require("timers/promises");
const { estate, inspect, promise, until } = require("./estate");

const BURST = ["19.9", "19.5", "19.0", "18.2"];

const callsOf = async (address) => (await estate.read(`why/estate/${address}?max=500`)).calls;
const hasCalls = (address, count) => until(async () => (await callsOf(address)).length === count);
const chart = (page, name) => page.getByRole("img", { name: new RegExp(`^${name}: `) });
const lineOf = (page, name) => chart(page, name).locator("path").getAttribute("d");

async function search(page, label, text) {
    await page.getByLabel(label).fill(text);
    await page.getByRole("button", { name: "Search" }).click();
    await page.locator(".calls:not([aria-busy])").waitFor();
}

promise("the first of several equal messages has caused a switch, and a link opens its call", async ({ page, open, button }) => {
    for (let office = 0; office < 10; office += 1) {
        estate.publish(`office/o${office}`, ...BURST);
        await hasCalls(`heater/o${office}`, BURST.length);
        assert.match(estate.run(["why", "estate/heater", `o${office}`, "--find", "power"]), /after .*19\.9/);
    }

    await open("ids/estate/heater/o9");
    await button("power").click();
    const cause = page.locator(".history li", { hasText: "from office/o9" }).last();
    assert.match(await cause.textContent(), /received measured 19.9,/);
    await inspect(page, "cause");
    await cause.getByRole("link").first().click();
    await page.locator(".call[open] > summary", { hasText: "measured(19.9)" }).waitFor();
    await inspect(page, "causing-call");
});

promise("a retried dead letter keeps its cause, and takes none from another call", async () => {
    estate.publish("office/b", "15.1");
    await hasCalls("heater/b", 1);
    estate.run(["state", "set", "estate/heater", "b", "is_broken", "true"]);
    estate.publish("office/b", "15.2");
    await until(async () => (await estate.read("now")).dead_letters_count === 1);
    estate.run(["state", "set", "estate/heater", "b", "is_broken", "false"]);
    estate.publish("office/b", "15.3");
    const caused = async () => (await callsOf("heater/b")).filter(({ from }) => from.type === "estate/office");
    await until(async () => (await caused()).length === 3);

    estate.run(["dlq", "retry", "--type", "estate/heater", "--yes"]);
    await until(async () => (await caused()).length === 4);
    assert.deepEqual((await caused()).map(({ causes }) => causes[0]?.message.text), ["15.2", "15.3", "15.2", "15.1"]);
});

promise("a sine keeps its shape and its range in each search", async ({ page, open, button }) => {
    const sine = Array.from({ length: 600 }, (_, i) => Math.sin((2 * Math.PI * i) / 100).toFixed(3));
    // Only the first reading is this low.
    sine[0] = "-1.5";
    // The journal takes only so many calls a second.
    for (let sent = 0; sent < sine.length; sent += 10) {
        estate.publish("tank/sine", ...sine.slice(sent, sent + 10));
        await sleep(50);
    }
    await until(async () => await estate.stored("tank/sine/level") === sine.at(-1));

    await open("why/estate/tank/sine");
    for (const [label, text] of [["Since", "2020-01-01T00:00"], ["Text in a topic", "pump"]]) {
        await search(page, label, text);
        assert.match(await chart(page, "level").textContent(), /lowest -1.5 at .*, highest 1 at/);
        assert.equal((await lineOf(page, "pump")).match(/V0/g).length, 6);
        assert.ok((await lineOf(page, "level")).match(/V/g).length > 500);
        await inspect(page, `sine-${label.split(" ")[0]}`);
        await button("Clear").click();
    }
});

promise("a number ends with None, its expiry and its object's removal", async ({ page, open }) => {
    const steps = [["tank/t", "1"], ["tank/t", "null"], ["tank/t", "2"], ["tank/t/fill", "7"], ["tank/t", "3"], ["tank/t/remove", "sold"], ["tank/t", "4"], ["tank/t", "4"]];
    for (const [i, [topic, payload]] of steps.entries()) {
        estate.publish(topic, payload);
        await hasCalls("tank/t", i + 1);
        // The flow expires after a second.
        await sleep(topic.endsWith("fill") ? 1500 : 300);
    }

    await open("why/estate/tank/t");
    assert.equal((await lineOf(page, "level")).match(/M/g).length, 3);
    assert.match(await chart(page, "set_point").textContent(), /lowest 20 at .*, highest 25 at .*, last 20$/);
    assert.equal((await lineOf(page, "set_point")).match(/M/g).length, 2);
    assert.match(await chart(page, "flow").textContent(), /no value since/);
    assert.equal(await chart(page, "serial").count(), 0);
    await inspect(page, "ends");
});

promise("objects without a number come last in both directions, and are found as the list writes them", async ({ page, open, button }) => {
    for (const [id, level] of [["flat 1", "5"], ["flat 2", "null"], ["flat 12", "-7"]]) estate.publish(`tank/${id}`, level);
    estate.run(["state", "set", "estate/tank", "flat 2", "set_point", "21"]);
    await until(async () => await estate.stored("tank/flat 12/level") != null);
    const hasRows = (ids) => until(async () => `${await page.locator(".objects strong").allTextContents()}` === ids);

    await open("ids/estate/tank?find=flat");
    await button("level").click();
    await hasRows("flat 12,flat 1,flat 2");
    await button("level").click();
    await hasRows("flat 1,flat 12,flat 2");
    await page.getByRole("searchbox").fill(" Tank/Flat 12 ");
    await hasRows("flat 12");
    assert.match(estate.run(["state", "list", "--find", " Tank/Flat 12 "]), /flat 12/);
});

promise("the footer's command finds the calls that the page lists, in any time zone", async ({ page, open }) => {
    estate.publish("office/zone", "21.5");
    await hasCalls("office/zone", 1);
    const [{ at_ms: at }] = await callsOf("office/zone");
    const devTools = await page.context().newCDPSession(page);
    await devTools.send("Emulation.setTimezoneOverride", { timezoneId: "Asia/Kolkata" });
    const minute = new Date(at + 5.5 * 3_600_000).toISOString().slice(0, "2020-01-01T00:00".length);

    await open(`why/estate/office/zone?since=${minute}&until=${minute}`);
    await page.locator(".call", { hasText: "21.5" }).waitFor();
    const [, words] = (await page.locator("footer code").textContent()).match(/^fogfun (.*) --data /);
    assert.match(words, /--since \S+ --until /);
    assert.match(estate.run(words.split(" ")), /21\.5/);
});

promise("a steady field keeps its line, and the search finds the text of a row", async ({ page, open }) => {
    estate.publish("tank/steady/fill", "7");
    for (let sent = 0; sent < 120; sent += 10) {
        estate.publish("tank/steady", ...Array.from({ length: 10 }, (_, i) => `${sent + i}`));
        await hasCalls("tank/steady", sent + 11);
    }
    await open("why/estate/tank/steady");
    assert.match(await chart(page, "set_point").textContent(), /25/);
    assert.doesNotMatch(await chart(page, "set_point").textContent(), /lowest 20/);

    await search(page, "Text in a topic", "measured(17");
    await page.locator(".call", { hasText: "measured(17" }).waitFor();
});
