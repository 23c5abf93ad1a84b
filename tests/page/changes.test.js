// Promise: a correction or a test message changes the open object as the page says, and nothing else.
// The tests run the classes of estate/app.py on a real node, and Chromium.
"use strict";

const assert = require("assert/strict");
const { execSync } = require("child_process");
const fs = require("fs");
const { estate, inspect, promise, until } = require("./estate");

const holds = (field, text) => until(async () => await estate.stored(field) === text);

async function createVan(id, latitude = "1.5") {
    estate.publish(`van/${id}`, latitude);
    await holds(`van/${id}/latitude`, latitude);
}

promise("a test message reaches the open object, whose id is made of two levels", async ({ page, open, sees, button }) => {
    estate.publish("house/ground/hall", "19");
    estate.run(["state", "set", "estate/room", "first-bath", "celsius", "1"]);
    await open("ids/estate/room/first-bath");
    await button("Send a test message").click();
    const topic = page.getByLabel("Topic", { exact: true });
    const message = page.getByRole("textbox", { name: "Message", exact: true });
    assert.equal(await topic.inputValue(), "house/first/bath");
    await message.fill("23.5");
    await button("Send").click();
    await sees("Sent.");
    await holds("room/first-bath/celsius", "23.5");

    await topic.fill("house/first/attic");
    await button("Send").click();
    await sees("because it would go to first-attic");
    await inspect(page, "other-id");
    const { ids } = await estate.read("ids?type=estate/room&sort=id");
    assert.deepEqual(ids.map(({ id }) => id), ["first-bath", "ground-hall"]);
});

promise("a test message does not count for the sensor that its payload names", async ({ page, open, sees, button }) => {
    estate.publish("sensors", '{"id": "tank", "level": 1}');
    await holds("sensor/tank/readings", "1");
    estate.run(["state", "set", "estate/sensor", "well", "readings", "7"]);
    await open("ids/estate/sensor/well");
    await button("Send a test message").click();
    await button("Send").click();
    await sees("Sent.");
    await holds("sensor/well/readings", "8");

    await open("ids/estate/sensor/tank");
    await button("Send a test message").click();
    await page.getByRole("textbox", { name: "Message", exact: true }).fill('{"id": "well", "level": 1}');
    await button("Send").click();
    await sees("because it would go to well");
    assert.deepEqual([await estate.stored("sensor/tank/readings"), await estate.stored("sensor/well/readings")], ["1", "8"]);
});

promise("a test message that the node refuses is not called sent", async ({ page, open, sees, button }) => {
    await createVan("refusing");
    await open("ids/estate/van/refusing");
    await button("Send a test message").click();
    await page.getByRole("textbox", { name: "Message", exact: true }).fill("north");
    await button("Send").click();
    await sees("The record was refused, and is a dead letter");
    assert.equal(await page.getByText("Sent.").count(), 0);
});

promise("a misspelt key is refused in a correction and in an import", async ({ page, open, sees, button }) => {
    await createVan("limited");
    estate.run(["state", "set", "estate/van", "limited", "limits", '{"low": 2, "high": 5}']);
    const before = await estate.stored("van/limited/limits");
    await open("ids/estate/van/limited");
    await button("Edit limits").click();
    await page.getByLabel("New value of limits").fill('{"low": 2, "hihg": 6}');
    await button("Save").click();
    await sees("has the key hihg, which Limits does not declare");

    const table = 'id;limits\nlimited;"{""low"": 3}"\nother;"{""lwo"": 3}"\n';
    assert.throws(() => estate.run(["state", "import", "estate/van", "-"], table), /line 3.*`lwo`.*\nNothing was changed/);
    assert.equal(await estate.stored("van/limited/limits"), before);
});

promise("a string is set to None, and each step is undone", async ({ page, open, sees, button }) => {
    await createVan("driven");
    await open("ids/estate/van/driven");
    await button("Edit driver").click();
    await page.getByLabel("New value of driver").fill("Ada");
    await inspect(page, "editor");
    await button("Save").click();
    await sees("Changed. Before: None");
    await button("Undo").click();
    await sees("Changed. Before: Ada");
    assert.equal(await estate.stored("van/driven/driver"), undefined);
    await sees("set driver to None");
    await button("Undo").click();
    await holds("van/driven/driver", "Ada");

    for (const [field, before, none] of [["driver", "Ada", undefined], ["depot", '"north"', "null"]]) {
        await button(`Edit ${field}`).click();
        await button("Set to None").click();
        await sees(`Changed. Before: ${before}`);
        assert.equal(await estate.stored(`van/driven/${field}`), none);
    }
    await button("Edit latitude").click();
    await button("Save").waitFor();
    assert.equal(await button("Set to None").count(), 0);
});

promise("the second Save overwrites a number that keeps changing", async ({ page, open, sees, button }) => {
    await createVan("moving");
    await open("ids/estate/van/moving");
    await button("Edit latitude").click();
    await page.getByLabel("New value of latitude").fill("0.5");
    await createVan("moving", "2.5");
    await button("Save").click();
    await sees("save again to overwrite it");
    await createVan("moving", "3.5");
    await button("Save").click();
    await sees("Changed. Before: 3.5");
    assert.equal(await estate.stored("van/moving/latitude"), "0.5");
});

promise("Before and Undo include the readings that waited before the correction", async ({ page, open, sees, button }) => {
    const waiting = async () => (await estate.read("state/estate/well/deep")).waiting_count;
    estate.publish("well/deep", "1");
    await holds("well/deep/litres", "1");
    await open("ids/estate/well/deep");
    await button("Edit litres").click();
    await page.getByLabel("New value of litres").fill("5000");
    estate.publish("well/deep", "1");
    await holds("well/deep/litres", "2");
    await button("Save").click();
    await sees("save again to overwrite it");

    fs.writeFileSync(estate.lock, "");
    try {
        estate.publish("well/deep", ...Array(8).fill("1"));
        await until(async () => await waiting() === 8);
        await button("Save").click();
        await until(async () => await waiting() > 8);
    } finally {
        fs.rmSync(estate.lock);
    }
    await sees("Changed. Before: 10");
    await button("Undo").click();
    await holds("well/deep/litres", "10");
});

promise("a field that was None is not overwritten unseen, by Save or by Undo", async ({ page, open, sees, button }) => {
    await createVan("shared");
    await open("ids/estate/van/shared");
    await button("Edit driver").click();
    await page.getByLabel("New value of driver").fill("Ada");
    estate.run(["state", "set", "estate/van", "shared", "driver", "Bob"]);
    await button("Save").click();
    await sees("save again to overwrite it");
    assert.equal(await estate.stored("van/shared/driver"), "Bob");

    await button("Set to None").click();
    await sees("Changed. Before: Bob");
    estate.run(["state", "set", "estate/van", "shared", "driver", "Eve"]);
    await button("Undo").click();
    await sees("The value has changed since. Undo again to overwrite it");
    assert.equal(await estate.stored("van/shared/driver"), "Eve");
});

promise("a value that is too large to report has no Before and no Undo", async ({ page, open, sees, button }) => {
    await createVan("wordy");
    estate.run(["state", "set", "estate/van", "wordy", "depot", "x".repeat(70_000)]);
    await open("ids/estate/van/wordy");
    await button("Edit depot").click();
    await page.getByLabel("New value of depot").fill("south");
    await button("Save").click();
    await sees("Changed.");
    assert.equal(await page.getByText("Before:").count() + await button("Undo").count(), 0);
});

promise("the editor's current value follows the field, and the typed text stays", async ({ page, open, sees, button }) => {
    await createVan("followed");
    await open("ids/estate/van/followed");
    await button("Edit latitude").click();
    await page.getByLabel("New value of latitude").fill("0.5");
    await createVan("followed", "2.5");
    await sees("current value: 2.5");
    assert.equal(await page.getByLabel("New value of latitude").inputValue(), "0.5");
});

promise("an object's view shows all digits of a number", async ({ page, open }) => {
    await createVan("parked", "52.520411");
    estate.run(["state", "set", "estate/van", "parked", "limits", '{"low": 0.00012345, "high": 1284.56789}']);
    await open("ids/estate/van/parked");
    const rows = page.locator(".state .pairs");
    await rows.first().waitFor();
    const text = (await rows.allTextContents()).join(" ");
    for (const number of ["52.520411", "0.00012345", "1,284.56789"]) assert.ok(text.includes(number), text);
});

promise("the footer's commands work when pasted, also for an id that looks like an option", async ({ page, open }) => {
    await createVan("-100", "7.25");
    for (const view of ["ids", "why"]) {
        await open(`${view}/estate/van/-100`);
        const command = await page.locator("footer code", { hasText: /-100.*--data|--data.*-100/ }).textContent();
        await until(() => execSync(command, { encoding: "utf8" }).includes("7.25"));
    }
});
