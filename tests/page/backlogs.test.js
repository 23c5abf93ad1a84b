// Promise: the page shows waiting results, dead letters and retained values, and what a retry or a drop has done.
// The tests run the classes of estate/app.py on a real node, and Chromium.
"use strict";

const assert = require("assert/strict");
const { execFileSync, execSync, spawnSync } = require("child_process");
const fs = require("fs");
const { estate, inspect, promise, until } = require("./estate");

const numbered = (prefix, count) => Array.from({ length: count }, (_, i) => `${prefix}${i + 1}`);
const hasLetters = (count) => until(async () => (await estate.read("now")).dead_letters_count === count);

/** Starts with no other dead letters than those of these badges at the gate `id`. */
async function failAtGate(id, badges) {
    if ((await estate.read("now")).dead_letters_count > 0) estate.run(["dlq", "drop", "--type", "estate/gate", "--yes"]);
    estate.publish(`gate/${id}`, ...badges);
    await hasLetters(badges.length);
}

promise("a backlog of results is shown, also right after a restart", async ({ page, open, sees }) => {
    fs.writeFileSync(estate.lock, "");
    estate.publish("meter/a", ...numbered("", 300));
    await until(async () => Number(await estate.stored("meter/a/litres")) === 300);
    await open();
    await sees("300 results for estate/write");
    await sees(/the oldest for at least \d+\s(second|minute)/);
    await inspect(page, "backlog");

    await estate.stop("SIGKILL");
    await estate.start();
    const now = await estate.read("now");
    assert.notEqual(now.headline, "All is well");
    assert.equal(now.try, null);
    await open();
    await sees("300 results for estate/write");

    fs.rmSync(estate.lock);
    await sees("No messages, results or timers are waiting");
});

promise("a retry that fails for another reason says so", async ({ open, sees, button }) => {
    await failAtGate("east", ["ada"]);
    estate.run(["state", "set", "estate/gate", "east", "fault", "no power"]);
    await open("letters");
    await button("Send again").click();
    await sees("Failed again: fogfun.Reject: no power.");
});

promise("the list of dead letters has the newest with their topics, and follows new ones", async ({ page, open, button }) => {
    await failAtGate("west", numbered("badge-", 130));
    await open("letters");
    await button("Show the newest 100").click();
    await page.mouse.move(0, 0);
    const values = page.locator(".letters[tabindex] code");
    await values.first().waitFor();
    assert.deepEqual(await values.allTextContents(), numbered("badge-", 130).slice(30).reverse());

    estate.publish("gate/south", "late");
    await page.locator(".letters tr:first-child", { hasText: /late.*gate\/south/ }).waitFor();
    await inspect(page, "letters");
});

promise("one mistake is one group, which leads to its traceback without the message of its cause", async ({ page, open, sees }) => {
    if ((await estate.read("now")).dead_letters_count > 0) estate.run(["dlq", "drop", "--type", "estate/gate", "--yes"]);
    const names = ["ada", "grace", "edsger", "barbara"];
    for (const name of names) estate.publish(`badge/${name}`, name);
    await hasLetters(names.length);
    assert.deepEqual((await estate.read("dead-letters")).groups.map(({ count }) => count), [names.length]);

    await open("letters");
    await page.getByRole("link", { name: "See the newest failed call" }).click();
    await sees("That led to the next exception.");
    const traceback = await page.locator(".call pre", { hasText: "Traceback" }).first().textContent();
    assert.match(traceback, /in holder\nKeyError\n.*raise Reject/s);
    assert.doesNotMatch(traceback, /secret/);
    await inspect(page, "traceback");
    estate.run(["dlq", "drop", "--type", "estate/badge", "--yes"]);
});

promise("a correction behind a busy object says that it waits, and Cancel withdraws it", async ({ page, open, sees, button }) => {
    const hasLitres = (litres) => until(async () => await estate.stored("well/busy/litres") === litres);
    estate.publish("well/busy", "1");
    await hasLitres("1");
    await open("ids/estate/well/busy");
    await button("Edit litres").click();
    const field = page.getByRole("textbox", { name: "New value of litres" });
    await field.fill("50");

    fs.writeFileSync(estate.lock, "");
    try {
        estate.publish("well/busy", "2");
        await button("Save").click();
        await sees("The correction waits behind other messages");
        await button("Cancel").click();
        await field.waitFor({ state: "detached" });
    } finally {
        fs.rmSync(estate.lock);
    }

    estate.publish("well/busy", "4");
    await hasLitres("7");
});

promise("a direct edit of a state that no class declares is its last change", async () => {
    for (const text of ["dry", "full"]) estate.run(["state", "set", "estate/well", "old", "note", text, "--type", "string"]);
    assert.match(estate.run(["why", "estate/well", "old"]), /a direct edit.*\n.*note: "?dry"? → "?full/);
});

promise("a double click drops one dead letter", async ({ page, open, sees, button }) => {
    await failAtGate("north", numbered("badge-", 5));
    await open("letters");
    await button("Show all 5").click();
    // The first drop puts its report above the list, so that the next one moves no row but the later ones.
    await button("Drop").first().click();
    await sees("4 dead letters");

    await button("Drop").first().hover();
    await page.locator(".letters button:enabled").first().waitFor();
    for (const clickCount of [1, 2]) {
        await page.mouse.down({ clickCount });
        await page.mouse.up({ clickCount });
        await until(async () => await page.locator(".letters tr").count() <= 3);
        await page.locator(".letters button:enabled").first().waitFor();
    }

    // A later change is handled after any that the second click has sent.
    await button("Send again").first().click();
    await sees("Failed again");
    await hasLetters(3);
});

promise("the advice for a bad payload fits classes, and its commands work when pasted", async ({ page, open, sees }) => {
    estate.publish("van/a", "north");
    await open("letters");
    await sees("another format than the application expects");
    assert.doesNotMatch(await page.locator("main").textContent(), /module\.yaml/);

    const { needs } = await estate.read("now");
    const need = needs.find(({ text }) => text.startsWith("1 dead letter of "));
    for (const command of [need.command, await page.locator("footer code").textContent()]) {
        assert.match(execSync(command, { encoding: "utf8" }), /van\/a/);
    }
});

promise("the command for the rest of a long list works when pasted", async () => {
    for (const id of ["one", "two"]) estate.run(["state", "set", "estate/tank", id, "set_point", "21"]);
    const { stderr } = spawnSync("fogfun", ["state", "list", "estate/tank", "--max", "1", "--data", estate.data], { encoding: "utf8" });
    const [, command] = stderr.match(/`(.*)`/);
    assert.match(execSync(command, { encoding: "utf8" }), /^two\b/m);
});

promise("a long retained value can be read whole", async ({ page, open }) => {
    const value = numbered("word-", 500).join(" ");
    execFileSync("mosquitto_pub", [...estate.client, "-r", "-t", "notes/long", "-m", value]);
    await open("retained");
    await page.getByRole("link", { name: "Show the whole value" }).click();
    assert.equal(await page.locator("pre.lines").textContent(), value);
    await inspect(page, "retained");
});
