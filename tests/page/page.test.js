// Promise: the live page shows what happens, escapes untrusted text, and works on a phone and by keyboard.
// The tests run Chromium against a mock node.
"use strict";

const assert = require("assert/strict");
const fs = require("fs");
const path = require("path");
const { test } = require("node:test");
const zlib = require("zlib");
const { Board, HOSTILE, of, textOf } = require("./board");
const { promise, sees, settled } = require("./mocked");

const PAGE_BYTES_MAX = 80_000;
const CONTRAST_MIN = 5.5;
/** A phone builds and compares this many elements in a few hundredths of a second. */
const ELEMENTS_MAX = 8000;
const WAYS = ["", "#ids", "#ids/home/bill/house", "#why", "#why/home/bill/house", "#letters", "#boards"];
const PHONE = { width: 320, height: 640 };

const focused = (page) => page.evaluate(() => document.activeElement.textContent || document.activeElement.tagName);

/** Opens a view and waits for its own answer. The heading is there before that. */
async function openWhole(page, open, way) {
    const [view, ...id] = way.split("/");
    const parts = { "": ".halves", "#ids": id.length ? ".one h3" : ".ids li", "#why": ".calls", "#letters": ".group", "#boards": ".boards, .offers", "#sites": ".sites" };
    await open(way);
    await page.locator(parts[view]).first().waitFor({ state: "attached" });
}

test("all files together are small", () => {
    const directory = path.join(__dirname, "../../src/web/page");
    const sizes = fs.readdirSync(directory).filter((name) => /\.(html|css|js)$/.test(name)).map((name) => zlib.gzipSync(fs.readFileSync(path.join(directory, name))).length);
    const bytes = sizes.reduce((sum, size) => sum + size, 0);
    assert.ok(0 < bytes && bytes <= PAGE_BYTES_MAX, `${bytes} bytes compressed`);
});

promise("schedules show their next tick, or why they wait", {}, async ({ board, page, open }) => {
    board.schedules = [
        { name: "<b>midnight</b>", target: "home/plug", id: null, next_ms: Date.now() + 7_300_000, sending: null, waits_for_clock: false },
        { name: "sunset", target: "home/light", id: "hall", next_ms: null, sending: null, waits_for_clock: true },
    ];
    await open();
    const rows = page.locator("table.schedules tr");
    await rows.nth(1).waitFor();
    const [first, second] = await rows.allTextContents();
    assert.match(first, /<b>midnight<\/b> for all ids of home\/plugin\s2\shours/);
    assert.equal(second, "sunset for hall of home/lightwaits for the clock");
});

promise("a node that has moved to Flink does not claim that no timers wait", {}, async ({ board, page, open }) => {
    board.isOnFlink = true;
    board.timers = () => [];
    await open();
    await sees(page, "timers that wait on Flink");
    assert.equal(await page.getByText("No messages, results or timers").count(), 0);
});

promise("the listener's clients show their queues and losses", {}, async ({ board, page, open }) => {
    const lamp = (_, i) => ({ id: `lamp-${i}`, user: "lamps", address: `192.0.2.${i}:50000`, queued: 0, dropped: 0 });
    const clients = [{ id: "<b>phone</b>", user: null, address: null, queued: 12, dropped: 3 }, ...Array.from({ length: 6 }, lamp)];
    board.listener = { connected: 6, absent: 1, queued: 12, dropped: 3, retained: 0, clients };
    await open();
    await sees(page, "6 clients connected 1 absent, 12 queued, 3 dropped");
    const rows = page.locator("table.clients tr");
    const texts = await rows.allTextContents();
    assert.deepEqual([texts.length, texts[0], texts[1]], [5, "<b>phone</b>absent12 queued 3 dropped", "lamp-0 lamps192.0.2.0:50000 "]);
    await page.getByRole("link", { name: "All clients and their subscriptions" }).click();
    await page.locator(".listed tr").nth(6).waitFor();
});

/** 2,000 sites, the worst first. The sick ones report hostile texts. */
function manySites() {
    const site = (name, health, detail, free) => ({
        name, health, detail, is_connected: true, has_connected: true, away_ms: null, queued: 0,
        report: { fogfun_version: "0.1.0", application_version: "a1b2c3d4", free_bytes: free },
    });
    const sick = HOSTILE.map((text, i) => site(`sick${i}`, "sick", `reports: ${text}`, 5e9));
    const well = Array.from({ length: 2000 - sick.length }, (_, i) => site(`shop${i}`, "well", "All is well", 9e9 - i));
    return { summary: `${well.length} of 2,000 sites are well, ${sick.length} need attention: \`sick0\``, sites: [...sick, ...well] };
}

promise("a hub's sites can be sorted and searched, with the worst first", { day: "quiet" }, async ({ board, page, open }) => {
    await open();
    assert.equal(await page.locator('nav a[href="#sites"]').count(), 0);
    board.sites = manySites();
    await page.getByRole("link", { name: "of 2,000 sites are well" }).click();
    const first = (name) => page.locator(".sites tbody tr:first-child td:first-child").getByText(name, { exact: true }).waitFor();
    await first("sick0");
    assert.equal(await page.locator("main :is(img, script, iframe, style)").count(), 0);
    await page.getByRole("button", { name: "Show more" }).click();
    await sees(page, "The first 500 of 2,000 sites");
    assert.ok(await page.locator("*").count() <= ELEMENTS_MAX);
    await page.getByRole("button", { name: "Site" }).click();
    await first("shop0");
    await page.getByRole("button", { name: "Site" }).click();
    await first(`sick${HOSTILE.length - 1}`);
    await page.getByRole("searchbox").fill("SHOP1234");
    await first("shop1234");
    assert.equal(await page.locator(".sites tbody tr").count(), 1);
    assert.deepEqual((await page.evaluate(faults, CONTRAST_MIN)).faint, []);
});

promise("a hub's sites fit on a phone", { day: "trouble", viewport: PHONE }, async ({ board, page, open }) => {
    board.sites = manySites();
    await isNarrow(page, open, "#sites");
});

promise("rates and the line move by themselves", { day: "trouble" }, async ({ board, page, open }) => {
    board.step = 1000;
    await open();
    const line = page.locator("path.wire:not(.out)").first();
    const before = await line.getAttribute("d");
    await page.waitForFunction((before) => document.querySelector("path.wire:not(.out)").getAttribute("d") !== before, before);
});

promise("the chart has a scale that holds its highest rate", { day: "quiet" }, async ({ board, page, open }) => {
    const now = board.now.bind(board);
    board.now = () => ({ ...now(), rates: { step_ms: 5000, in: [0, 30, 10], out: [0, 2, 2] } });
    await open();
    assert.match((await page.locator(".chart text").allTextContents()).join("|"), /^500 per minute\|10\sminutes ago\|now/);
});

promise("a function stands to the right of its sender, also if a schedule calls it", { day: "quiet" }, async ({ board, page, open }) => {
    const now = board.now();
    now.flow.places.unshift({ key: "in:home/clock", name: "home/clock", detail: null, trouble: null });
    now.flow.wires.unshift({ from: "in:home/clock", to: "fn:home/bill", a_minute: 0, total: 0 });
    board.now = () => now;
    await open();
    const left = async (name) => (await page.locator(`.flow a[href="#ids/home/${name}"] .name`).boundingBox()).x;
    assert.ok(await left("meter") < await left("bill"));
    assert.deepEqual(await page.evaluate(crossedTexts), []);
});

promise("a test message goes to the chosen id, and a wrong one is explained", { day: "first", viewport: PHONE, prefix: "/proxy" }, async ({ board, page, open }) => {
    await open("#ids");
    await page.getByRole("button", { name: "Send a test message" }).click();
    await page.getByLabel("Receiving function").selectOption("home/fridge");
    await page.getByLabel("Receiving id").fill("shed/left");
    await page.getByLabel("Type of the message").selectOption({ label: "Number" });
    const field = page.getByRole("textbox", { name: "Message", exact: true });
    const send = page.getByRole("button", { name: "Send", exact: true });
    await field.fill("warm");
    await send.click();
    await sees(page, "is not a valid");
    await field.fill("9.5");
    await send.click();
    await sees(page, "Sent.");
    assert.deepEqual(board.sent, [{ to: ["home", "fridge", "shed/left"], text: "9.5", type: "io.statefun.types/double" }]);
    const { faint, nameless } = await page.evaluate(faults, CONTRAST_MIN);
    assert.deepEqual([faint, nameless], [[], []]);
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= document.documentElement.clientWidth));
});

promise("a test message calls a method, and asks before it creates an object", { day: "first", viewport: PHONE, prefix: "/proxy" }, async ({ board, page, open }) => {
    const parameters = [{ name: "celsius", is_required: true }, { name: "note", is_required: false }];
    board.classes = { "home/fridge": { fields: [], topics: [], methods: [{ name: "defrost", parameters: [] }, { name: "cool", parameters }] } };
    await open("#ids");
    await page.getByRole("button", { name: "Send a test message" }).click();
    await page.getByLabel("Send to").selectOption("method");
    await page.getByLabel("Receiving id").fill("shed/left");
    await page.getByLabel("Method", { exact: true }).selectOption("cool");
    await page.getByLabel("celsius").fill("4");
    const call = page.getByRole("button", { name: "Call", exact: true });
    await call.click();
    await page.getByRole("button", { name: "Call it anyway" }).click();
    await sees(page, "Answer: <b>cool</b>");
    assert.deepEqual(board.sent, [{ to: ["home", "fridge", "shed/left"], method: "cool", arguments: { celsius: "4" }, may_create: true }]);
    const { faint, nameless } = await page.evaluate(faults, CONTRAST_MIN);
    assert.deepEqual([faint, nameless], [[], []]);
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= document.documentElement.clientWidth));

    board.add("home/fridge", "shed/left", 5000, {});
    await page.getByLabel("celsius").fill("warm");
    await call.click();
    await sees(page, "must be a number");
});

promise("what fails is found, mended and sent again", { day: "trouble" }, async ({ page, open }) => {
    await open();
    await sees(page, "Running, but 2 problems need attention");
    await page.getByRole("link", { name: "See why" }).click();
    await sees(page, "The last call failed: no price for off-peak.");
    await page.getByRole("link", { name: "See the messages" }).click();
    const group = page.locator(".group").first();
    await group.getByRole("button", { name: "Send again" }).click();
    await sees(page, "Failed again: no price for off-peak.");

    await group.getByRole("link", { name: "Open its state" }).click();
    await page.getByRole("button", { name: "Edit prices" }).click();
    const field = page.getByRole("textbox", { name: "New value of prices" });
    assert.equal(await field.inputValue(), "{\"peak\":0.27}");
    await field.fill("{peak: 0.27}");
    await page.getByRole("button", { name: "Save" }).click();
    await sees(page, "is not JSON");
    assert.equal(await field.inputValue(), "{peak: 0.27}", "what was written is still there");
    await field.fill("{\"peak\": 0.27, \"off-peak\": 0.21}");
    await page.getByRole("button", { name: "Save" }).click();
    await sees(page, "Changed. Before:");
    // The focus moves after the view's next answer, and a poll may draw the text before that.
    await page.waitForFunction(() => document.activeElement.textContent === "Edit");

    await page.getByRole("link", { name: "Dead letters" }).click();
    await group.getByRole("button", { name: "Send again" }).click();
    await sees(page, "78 messages sent again, with no new failure so far.");
    await page.locator(":focus", { hasText: /^78 messages sent again/ }).waitFor();
    await sees(page, "491 dead letters");
    await page.getByRole("link", { name: "Now", exact: true }).click();
    await sees(page, "Running, but 1 problem needs attention");
});

promise("an id is found by its name or its state", { day: "trouble" }, async ({ page, open }) => {
    await open();
    await page.keyboard.press("/");
    await page.keyboard.type("KITCHEN");
    await sees(page, "2 ids with “KITCHEN”");
    await page.getByRole("searchbox").fill("euros");
    await sees(page, "1 id with “euros”");
    await page.getByRole("link", { name: "bill/house" }).click();
    await sees(page, "Why did it do that?");
    await page.getByRole("searchbox").fill("nowhere");
    await sees(page, "No id or state matches.");
});

promise("a value that changed meanwhile is not overwritten unseen", { day: "quiet" }, async ({ board, page, open }) => {
    await open("#ids/home/meter/house");
    await page.getByRole("button", { name: "Edit watts" }).click();
    // The editor reads the value again before it opens, so the change must come after that.
    await page.getByRole("textbox", { name: "New value of watts" }).fill("42");
    const watts = board.ids.get("home/meter/house").states;
    watts.set("watts", { ...watts.get("watts"), text: "7", json: 7 });
    await page.getByRole("button", { name: "Save" }).click();
    await sees(page, "The value changed while you were editing");
    assert.equal(watts.get("watts").text, "7");
    assert.equal(await page.getByRole("textbox", { name: "New value of watts" }).inputValue(), "42");
    // The node has been started again: its token is a new one.
    board.token = "token-2";
    await page.getByRole("button", { name: "Save" }).click();
    await sees(page, "Changed. Before:");
    assert.equal(watts.get("watts").text, "42");
    await page.getByRole("button", { name: "Undo" }).click();
    await page.waitForFunction(() => document.querySelector(".one").textContent.includes("watts7"));
});

promise("nothing is dropped without being asked", { day: "trouble" }, async ({ board, page, open }) => {
    await open("#letters");
    const group = page.locator(".group").nth(1);
    await group.getByRole("button", { name: "Drop…" }).click();
    await sees(page, "Drop all 491 permanently?");
    await page.getByRole("button", { name: "Keep" }).click();
    assert.equal(board.groups.length, 2);
    await group.getByRole("button", { name: "Show the newest 100" }).click();
    await group.getByRole("button", { name: "Drop", exact: true }).first().click();
    await sees(page, "1 message dropped.");
    await group.getByRole("button", { name: "Drop…" }).click();
    await page.locator(".drop").click();
    await sees(page, "490 messages dropped.");
    assert.equal(board.groups.length, 1);
});

promise("10,000 ids and 10,000 entries stay a short page", { day: "crowded" }, async ({ page, open }) => {
    const isShort = async () => {
        const elements = await page.evaluate(() => document.querySelectorAll("*").length);
        assert.ok(elements < ELEMENTS_MAX, `${elements} elements`);
    };
    await open("#ids");
    await sees(page, "10,014 ids");
    for (let i = 0; i < 3; i += 1) await page.getByRole("button", { name: "Show more" }).click();
    await sees(page, "Only 500 ids are shown");
    await isShort();
    await open("#ids/home/bill/house");
    await page.getByRole("button", { name: "Show the first 500" }).click();
    await sees(page, "There are more");
    await isShort();
});

promise("untrusted strings are shown only as text", { day: "hostile" }, async ({ page, open }) => {
    for (const way of ["#ids", "#why", "#letters", ...HOSTILE.flatMap((id) => ["ids", "why"].map((view) => `#${view}/home/thermostat/${encodeURIComponent(id)}`))]) {
        await open(way);
        if (way.startsWith("#why")) await settled(page);
        await page.waitForFunction(() => document.querySelector("main").textContent.length > 60);
        const found = await page.evaluate(() => ({ title: document.title, strange: document.querySelectorAll("main :is(img, script, iframe, style)").length, text: document.body.textContent }));
        assert.match(found.title, / · FogFun$/, way);
        assert.equal(found.strange, 0, way);
        assert.doesNotMatch(found.text, /[\u202e\u0000\u0007]/, way);
    }
    await openWhole(page, open, "#ids");
    for (const id of HOSTILE) {
        const link = page.locator(`.ids a[href="#ids/home/thermostat/${encodeURIComponent(id).replaceAll("'", "\\'")}"]`);
        assert.equal(await link.count(), 1, id);
    }
});

promise("a phone shows everything without sideways scrolling", { day: "trouble", viewport: PHONE }, async ({ page, open }) => {
    for (const way of WAYS) await isNarrow(page, open, way);
});
promise("the longest ids fit on a phone", { day: "hostile", viewport: PHONE }, async ({ page, open }) => {
    for (const way of [...WAYS, `#ids/home/thermostat/${"x".repeat(500)}`, `#why/home/thermostat/${"x".repeat(500)}`]) await isNarrow(page, open, way);
});
async function isNarrow(page, open, way) {
    await openWhole(page, open, way);
    const [wide, room] = await page.evaluate(() => [document.documentElement.scrollWidth, document.documentElement.clientWidth]);
    assert.ok(wide <= room, `${way || "#now"} is ${wide} px wide on ${room}`);
}

for (const colorScheme of ["light", "dark"]) {
    promise(`every ${colorScheme} text can be read, and every control has a name`, { day: "trouble", colorScheme }, async ({ page, open }) => {
        for (const way of WAYS) {
            await openWhole(page, open, way);
            const { texts, faint, nameless } = await page.evaluate(faults, CONTRAST_MIN);
            assert.ok(10 < texts, `${way}: only ${texts} texts were looked at`);
            assert.deepEqual(faint, [], way);
            assert.deepEqual(nameless, [], way);
        }
    });
}

/** Runs in the page: texts whose contrast is too low, and controls that a screen reader cannot name. */
function faults(least) {
    const channels = (colour) => colour.match(/[\d.]+/g).map(Number);
    const light = (colour) => {
        const [r, g, b] = channels(colour).map((c) => c / 255).map((c) => (c <= 0.04045 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4));
        return 0.2126 * r + 0.7152 * g + 0.0722 * b;
    };
    const ground = (element) => {
        for (let at = element; at; at = at.parentElement) {
            const colour = getComputedStyle(at).backgroundColor;
            if (channels(colour)[3] !== 0) return colour;
        }
        return "rgb(255, 255, 255)";
    };
    const faint = [];
    let texts = 0;
    const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
    while (walker.nextNode()) {
        const element = walker.currentNode.parentElement;
        if (!walker.currentNode.data.trim() || element.closest("noscript") || !element.checkVisibility()) continue;
        texts += 1;
        const style = getComputedStyle(element);
        const [a, b] = [light(element.ownerSVGElement ? style.fill : style.color), light(ground(element))].sort((a, b) => b - a);
        const contrast = (a + 0.05) / (b + 0.05);
        if (contrast < least) faint.push(`${walker.currentNode.data}: ${contrast.toFixed(1)}`);
    }
    const controls = [...document.querySelectorAll("a, button, input, select, textarea, summary")];
    const nameless = controls.filter((one) => !(one.getAttribute("aria-label") ?? one.textContent).trim()).map((one) => one.outerHTML);
    return { texts, faint, nameless };
}

promise("an outage is reported, and the page reconnects", { day: "trouble" }, async ({ board, page, open }) => {
    await open("#ids");
    await sees(page, "14 ids");
    const { port } = board;
    await board.stop();
    await sees(page, "cellar-pi does not answer.");
    await sees(page, "14 ids");
    const again = new Board("quiet");
    try {
        await again.listen(port);
        await page.getByText("does not answer").waitFor({ state: "detached" });
    } finally {
        await again.stop();
    }
});

promise("one slow answer does not freeze the page", { day: "quiet" }, async ({ page, open }) => {
    await page.route("**/v1/now", (route) => setTimeout(() => route.continue(), 4000), { times: 1 });
    await open();
    // Without a bound on the pause, the next poll would come after 40 s.
    await page.waitForResponse("**/v1/now", { timeout: 30_000 });
});

promise("a name and a password are enough for everything", { day: "trouble", password: "anna:secret", httpCredentials: { username: "anna", password: "secret" } }, async ({ board, page, open }) => {
    await open("#letters");
    await page.getByRole("button", { name: "Send again" }).first().click();
    await sees(page, "Failed again");
    board.password = "anna:other";
    await sees(page, "reload this page to enter them");
    await sees(page, "cellar-pi asks for a user name and password.");
    assert.equal(await page.getByText("does not answer").count(), 0);
});

promise("a hidden page sends no requests", { day: "quiet" }, async ({ page, open }) => {
    await open();
    // Counted in the page: a request from before it was hidden may reach the node at any time.
    await page.evaluate(() => {
        const send = window.fetch;
        window.requests = 0;
        window.fetch = (...request) => {
            window.requests += 1;
            return send(...request);
        };
        Object.defineProperty(document, "hidden", { value: true, configurable: true });
        document.dispatchEvent(new Event("visibilitychange"));
    });
    await page.waitForTimeout(3000);
    assert.equal(await page.evaluate(() => window.requests), 0);
    await page.evaluate(() => {
        delete document.hidden;
        document.dispatchEvent(new Event("visibilitychange"));
    });
    assert.ok(0 < await page.evaluate(() => window.requests));
});

promise("the list of calls changes only on request", { day: "quiet" }, async ({ page, open }) => {
    await open("#why/home/meter/house");
    const time = page.locator(".call time").first();
    const before = await time.textContent();
    const newer = page.getByRole("button", { name: "Show newer" });
    await newer.waitFor();
    assert.equal(await time.textContent(), before);
    await newer.click();
    await settled(page);
    assert.notEqual(await time.textContent(), before);
});

const NIGHT = Date.parse("2020-12-29T02:00+01:00");
const reading = (minute, value) => ({ type: "home/meter", id: "house", at_ms: NIGHT + minute * 60_000, message: of(value), changes: [{ name: "watts", now: of(value) }] });
async function press(page, name) {
    await page.getByRole("button", { name }).click();
    await settled(page);
    return page.locator(".full > :first-child pre").allTextContents();
}

promise("the journal is searched by span and text, and only on request", { day: "quiet", timezoneId: "Europe/Berlin" }, async ({ board, page, open }) => {
    board.journal = [reading(61, -51), reading(60, -52), reading(30, 7), reading(0, -53), reading(-1, -54)];
    await openWhole(page, open, "#why/home/meter/house");
    await page.getByLabel("Since").fill("2020-12-29T02:00");
    await page.getByRole("searchbox").fill("-5");
    assert.deepEqual(await press(page, "Search"), ["-51", "-52", "-53"]);
    assert.equal(await focused(page), "Search");
    await page.waitForResponse(/since=\d+&max=1$/);
    assert.equal(board.searches.filter(({ max }) => max !== "1").length, 2);
    await page.getByLabel("Until").fill("2020-12-29T03:00");
    await page.route(/find=/, (route) => route.abort(), { times: 1 });
    await page.getByRole("button", { name: "Search" }).click();
    assert.deepEqual(await press(page, "Try again"), ["-52", "-53"]);
    await sees(page, "fogfun why home/meter/house --since 2020-12-29T02:00+01:00 --until 2020-12-29T03:00:59.999+01:00 --find -5");
    assert.equal((await press(page, "Clear")).length, 5);
    board.journal = [];
    await open("#why");
    await sees(page, "No call is recorded on this board");
    board.journal = [{ ...reading(0, 1), at_ms: Date.now() }];
    await settled(page);
});

promise("the journal's pages and whole payloads tell calls of one millisecond apart", {}, async ({ board, page, open }) => {
    board.journal = Array.from({ length: 120 }, (_, i) => reading(i < 10 ? 1 : 0, i === 101 ? "x".repeat(2000) : i));
    const texts = board.journal.map(({ message }) => message.text);
    await open("#why");
    assert.deepEqual(await press(page, "Show earlier"), texts.slice(50, 100));
    assert.equal((await press(page, "Show earlier")).length, 20);
    await page.locator(".call summary").nth(1).click();
    await press(page, "Show full payloads");
    await sees(page, texts[101]);
    assert.deepEqual(await press(page, "Show newer"), texts.slice(50, 100));
});

promise("the journal shows causes, topics, gaps and states over time", {}, async ({ board, page, open }) => {
    await openWhole(page, open, "#why/home/bill/house");
    const [failed, good, gap] = await page.locator(".call, .gap").allTextContents();
    assert.match(failed, /Caused by.*meter\/house received 1284, from home\/meter\/power/);
    assert.match(good, /to home\/bill\/today 1.87.*Senthome\/bill\/today 1.87/);
    assert.match(gap, /^Gap from .*: the node crashed/);
    board.journal = [reading(4, 0), reading(1, 10), reading(0, -10)];
    await page.locator(".causes a").click();
    const chart = page.getByRole("img", { name: /^watts: lowest -10 at .*, highest 10 at .*, last 0$/ });
    assert.equal(await chart.locator("path").getAttribute("d"), "M0 1000H250V0H1000V500H1000");
});

promise("only runs of successful calls without any effect are folded", {}, async ({ board, page, open }) => {
    const idle = (minute) => ({ ...reading(minute, 7), changes: [{ name: "watts", was: of(7), now: of(7), is_unchanged: true }] });
    const change = (was, now) => ({ changes: [{ name: "watts", was: of(was), now: of(now) }] });
    const effects = [
        change(7.0001, 7.0002), change({ mean: 0.12341 }, { mean: 0.12342 }), { sent: [{ to: "home/out", value: of(false) }] },
        { cancelled: ["off"] }, { failed: "no" }, { refused: "no" }, { skipped: "no" }, { unread: "no" }, { left_out: 1 },
    ];
    board.journal = [idle(30), idle(29), idle(28), idle(27), idle(26), ...effects.map((effect, i) => ({ ...idle(20 - i), ...effect })), idle(0)];
    board.gaps = [{ from_ms: NIGHT + 27.2 * 60_000, to_ms: NIGHT + 27.8 * 60_000, cause: "a crash" }];
    await openWhole(page, open, "#why/home/meter/house");
    const folds = page.locator("details.idle > summary");
    assert.deepEqual((await folds.allTextContents()).map((text) => text.split(",")[0]), ["3 calls without any effect", "2 calls without any effect"]);
    const rows = await page.locator(".call:visible > summary").allTextContents();
    assert.equal(rows.length, effects.length + 1);
    assert.match(rows.join("|"), /watts 7.0001 → 7.0002.*0.12342.*to home\/out false.*cancelled off/);
    await folds.first().click();
    assert.equal(await page.locator(".call:visible").count(), rows.length + 3);
});

promise("a field's last change has its cause, and says what may have followed it", { day: "quiet", viewport: PHONE }, async ({ board, page, open }) => {
    const causes = [{ type: "home/clock", id: "clock", at_ms: NIGHT, from: { topic: "<b>tick</b>" }, message: of(false) }];
    const call = { ...reading(1, 5), from: { type: "home/clock", id: "clock" }, causes, changes: [{ name: "watts", was: of(4), now: of(5) }] };
    const gaps = [{ from_ms: NIGHT + 120_000, to_ms: NIGHT + 180_000, cause: "a crash" }];
    const answers = { watts: { calls: [call], gaps, expired: [{ at_ms: NIGHT + 90_000, line: [{ plain: "watts has expired. It was 5." }] }] }, tariff: { calls: [], gaps: [], expired: [] } };
    const why = board.why.bind(board);
    board.why = (type, id, query) => (query.last_change ? { ...answers[query.last_change], since_ms: NIGHT } : why(type, id, query));
    await open("#ids/home/meter/house");
    await page.getByRole("button", { name: "watts", exact: true }).click();
    await sees(page, "Last recorded change at");
    const told = /: watts has expired. It was 5.*watts 4 → 5Caused by.* received 5, from clock.* clock received false, from <b>tick<\/b>It may have changed in a gap.*a crash/;
    assert.match(await page.locator(".history").textContent(), told);
    assert.deepEqual((await page.evaluate(faults, CONTRAST_MIN)).faint, []);
    await page.getByRole("button", { name: "tariff", exact: true }).click();
    await sees(page, "No changes to tariff have been recorded since");
});

/** Makes the mock find a field's last change in its journal, and describe `fields` as the meter's class. */
function recordChanges(board, fields) {
    const ofClass = { fields: fields.map((field) => ({ state: field.name, ...field })), topics: [] };
    board.classes["home/meter"] = ofClass;
    const why = board.why.bind(board);
    board.why = (type, id, query) => {
        const answer = { ...why(type, id, query), classes: board.classes };
        const isWanted = ({ changes }) => changes.some(({ name }) => name === query.last_change);
        return query.last_change ? { ...answer, calls: answer.calls.filter(isWanted).slice(0, 1) } : answer;
    };
}
const writing = (name, was, now) => ({ ...reading(0, 1), at_ms: Date.now(), changes: [{ name, was, now }] });

for (const view of ["ids", "why"]) {
    promise(`an open last change follows the next switch in the view ${view}`, { day: "quiet" }, async ({ board, page, open }) => {
        recordChanges(board, [{ name: "watts", default: of(0) }]);
        board.journal = [{ ...writing("watts", of(4), of(5)), at_ms: NIGHT }];
        await open(`#${view}/home/meter/house`);
        await page.getByRole("button", { name: "watts", exact: true }).click();
        await page.locator(".history", { hasText: "watts 4 → 5" }).waitFor();
        board.journal.unshift(writing("watts", of(5), of(6)));
        await page.locator(".history", { hasText: "watts 5 → 6" }).waitFor();
    });
}

promise("an enum with numbers has its name in the table", { day: "quiet" }, async ({ board, page, open }) => {
    recordChanges(board, [{ name: "mode", kind: "Enum", choices: [{ label: "ECO", value: 1 }, { label: "COMFORT", value: 2 }] }]);
    board.ids.get("home/meter/house").states.set("mode", of(2));
    await open("#ids/home/meter");
    await page.getByRole("cell", { name: "COMFORT" }).waitFor();
});

promise("an empty field is None", { day: "quiet" }, async ({ board, page, open }) => {
    recordChanges(board, [{ name: "limit" }]);
    await open("#ids/home/meter/house");
    await page.locator(".state:not(.recent)", { hasText: "limitNone" }).waitFor();
});

promise("one click skips idle calls up to a gap or a call with an effect", { day: "quiet" }, async ({ board, page, open }) => {
    board.journal = Array.from({ length: 600 }, (_, i) => ({ ...reading(-i, i), ...i !== 420 && { changes: [] } }));
    board.gaps = [{ from_ms: NIGHT - 170.8 * 60_000, to_ms: NIGHT - 170.2 * 60_000, cause: "a crash" }];
    await openWhole(page, open, "#why/home/meter/house");
    await page.getByRole("button", { name: "Show earlier" }).click();
    await sees(page, "a crash");
    await sees(page, "Skipped 100 calls without any effect.");
    await page.getByRole("button", { name: "Show earlier" }).click();
    await sees(page, "watts 420");
    await sees(page, "Skipped 200 calls without any effect.");
    assert.equal((await press(page, "Show newer"))[0], "150");
});

promise("a message shows its number as it was sent", { day: "quiet" }, async ({ board, page, open }) => {
    board.journal = [{ ...reading(0, 40.0002), method: "reading" }];
    await open("#why/home/meter/house");
    await sees(page, "reading(40.0002)");
});

promise("a long retained value has a limited height, and a binary one is marked", { viewport: PHONE }, async ({ page, open }) => {
    const retained = [{ topic: "big", value: textOf("x".repeat(1024)) }, { topic: "bin", value: { type: "fogfun.types/bytes", bytes: "/wAB" } }];
    await page.route("**/retained?*", (route) => route.fulfill({ json: { retained, next: null } }));
    await open("#retained");
    await sees(page, "base64: /wAB");
    assert.ok((await page.locator(".listed tr").first().boundingBox()).height < PHONE.height / 4);
});

promise("the note on a topic without a receiver suggests only a near one", {}, async ({ board, page, open }) => {
    board.listener = { connected: 0, clients: [], unrouted: 2, unrouted_topic: "`tele/plug/STATE`", nearest_topic: "boiler/{id}/temp" };
    await open();
    await sees(page, "such as on tele/plug/STATE.");
    assert.equal(await page.getByText("most similar").count(), 0);
    const now = board.now.bind(board);
    board.now = () => ({ ...now(), meant_topic: "tele/{id}/state" });
    await sees(page, "The most similar topic of a function is tele/{id}/state.");
});

promise("a switch that is not recorded has no exact time", { timezoneId: "Europe/Berlin" }, async ({ board, page, open }) => {
    const why = board.why.bind(board);
    const points = [true, true, false, false].map((value, minute) => [NIGHT + minute * 60_000, value]);
    board.why = (...request) => ({ ...why(...request), series: [], steps: [{ name: "power", points }] });
    await open("#why/home/meter/house");
    await page.getByRole("img", { name: /^power: no since a time between .*02:01:00 and .*02:02:00$/ }).waitFor();
});

promise("a bool is drawn as steps", {}, async ({ board, page, open }) => {
    const why = board.why.bind(board);
    const points = [[NIGHT, false], [NIGHT + 250, true], [NIGHT + 1000, true]];
    board.why = (...request) => ({ ...why(...request), series: [], steps: [{ name: "power", points }] });
    await open("#why/home/meter/house");
    const chart = page.getByRole("img", { name: /^power: yes since/ });
    assert.equal(await chart.locator("path").getAttribute("d"), "M0 1000H250V0H1000V0H1000");
});

promise("a choice is saved only with a click, and survives redraws", { day: "quiet" }, async ({ board, page, open }) => {
    const { states } = board.ids.get("home/meter/house");
    states.set("power", { ...of(false), type: "io.statefun.types/bool" });
    await open("#ids/home/meter/house");
    await page.getByRole("button", { name: "Edit power" }).click();
    await page.getByRole("combobox", { name: "New value of power" }).selectOption({ label: "yes" });
    await page.evaluate(() => dispatchEvent(new Event("resize")));
    assert.equal(states.get("power").json, false);
    await page.getByRole("button", { name: "Save" }).click();
    await sees(page, "Changed. Before:");
    assert.equal(states.get("power").json, true);
});

promise("an empty board says what will be there", { day: "first" }, async ({ page, open }) => {
    for (const [way, text] of [["", "mosquitto_pub"], ["#ids", "An id appears with its first message"], ["#why", "Nothing has happened yet"], ["#letters", "No dead letters"], ["#boards", "One board, cellar-pi"]]) {
        await open(way);
        await sees(page, text);
    }
});

promise("only a function that fails now has a broken arrow", { day: "trouble" }, async ({ board, page, open }) => {
    await open();
    assert.equal(await page.locator(".wire.broken").count(), 1);
    board.ids.get("home/bill/house").states.get("prices").json["off-peak"] = 0.21;
    await sees(page, "78 dead letters");
    assert.equal(await page.locator(".wire.broken, .name.bad").count(), 0);
});

for (const day of ["trouble", "tangled"]) {
    promise(`no arrow crosses a place, and a phone stacks the places (${day})`, { day }, async ({ board, page, open }) => {
        await open();
        for (const width of [1280, 800, PHONE.width]) {
            await page.setViewportSize({ width, height: 800 });
            await page.evaluate(() => dispatchEvent(new Event("resize")));
            assert.equal(await page.locator(".tree").count(), width === PHONE.width ? 1 : 0, `${width} px`);
            assert.deepEqual(await page.evaluate(crossedTexts), [], `${width} px`);
        }
        const { places, wires } = board.now().flow;
        const names = await page.locator(".place strong").allTextContents();
        assert.deepEqual(new Set(names), new Set(places.map(({ name }) => name.split("/")[1])));
        assert.equal(await page.locator(".tree .wire").count(), wires.filter(({ from, to }) => from !== to).length);
    });
}

promise("each of 15 classes has its own topics, and one row for its outputs", { day: "quiet" }, async ({ board, page, open }) => {
    const ingress = { key: "in:a/mqtt", name: "a/mqtt", trouble: "2 dead letters", topics: {} };
    const flow = { places: [ingress], wires: [] };
    const names = Array.from({ length: 15 }, (_, i) => `f${i}`);
    for (const name of names) {
        const key = `fn:a/${name}`;
        ingress.topics[key] = [`tele/${name}`, `set/${name}`];
        flow.places.push({ key, name: `a/${name}` });
        flow.wires.push({ from: ingress.key, to: key, a_minute: 1, total: 1 });
        for (const level of "abcdefgh") {
            const topic = `${name}/${level}`;
            flow.places.push({ key: `out:${topic}`, name: `a/${name}.${level}`, topic, trouble: topic === "f3/c" ? "1 dead letter" : null });
            flow.wires.push({ from: key, to: `out:${topic}`, a_minute: 2, total: 2 });
        }
    }
    const now = { ...board.now(), flow };
    board.now = () => now;

    await open();
    const expected = ["mqtt", "f3/c", ...names.flatMap((name) => [`tele/${name}`, name, `${name}/…`])].sort();
    for (const width of [1280, 390]) {
        await page.setViewportSize({ width, height: 800 });
        await page.evaluate(() => dispatchEvent(new Event("resize")));
        assert.deepEqual((await page.locator(".flow :is(.name, strong)").allTextContents()).sort(), expected);
        assert.equal(await page.locator(".flow").getByText("16", { exact: true }).count(), 14);
        await sees(page, "and set/f14");
        await sees(page, "a, b, d, e, f, g, h");
    }
});

promise("long topics keep distinct labels, and break after a slash on a phone", { day: "quiet" }, async ({ board, page, open }) => {
    const shared = Array(12).fill("groundfloor").join("/");
    const topics = ["door", "room"].flatMap((name) => [`${shared}/${name}`, `${name}/${shared}`]);
    const places = [{ key: "fn:a/f", name: "a/f" }, ...topics.map((topic) => ({ key: `out:${topic}`, name: "a/out", topic }))];
    const wires = topics.map((topic) => ({ from: "fn:a/f", to: `out:${topic}`, a_minute: 1, total: 1 }));
    const now = { ...board.now(), flow: { places, wires } };
    board.now = () => now;

    await open();
    const labels = await page.locator(".flow .name", { hasText: "…" }).allTextContents();
    assert.equal(new Set(labels).size, topics.length);

    await page.setViewportSize({ width: 390, height: 800 });
    await page.evaluate(() => dispatchEvent(new Event("resize")));
    const linesOfLevels = await page.locator(".flow strong").last().evaluate((name) => [...name.childNodes].map((level) => {
        const range = document.createRange();
        range.selectNodeContents(level);
        return range.getClientRects().length;
    }));
    assert.equal(Math.max(...linesOfLevels), 1);
});

promise("outputs without a result say so", { day: "quiet" }, async ({ board, page, open }) => {
    const output = (_, i) => ({ key: `out:${i}`, name: `a/o${i}`, topic: `t${i}/x` });
    for (const [count, text] of [[1, "an output with no result yet"], [12, "12 outputs with no result yet"]]) {
        const places = [{ key: "in:a/in", name: "a/in" }, { key: "fn:a/f", name: "a/f" }, ...Array.from({ length: count }, output)];
        const now = { ...board.now(), flow: { places, wires: [{ from: "in:a/in", to: "fn:a/f", a_minute: 1, total: 1 }] } };
        board.now = () => now;
        await page.goto("about:blank");
        await open();
        await sees(page, text);
    }
});

promise("the detail of a failure stands below its headline", { day: "trouble" }, async ({ board, page, open }) => {
    const parts = { headline: "Too hot", detail: "(app.py, line 9)" };
    const now = board.now();
    board.now = () => now;
    Object.assign(now.needs[0], parts);
    Object.assign(board.groups[0], parts);
    for (const [way, headline] of [["", ".needs strong"], ["#letters", ".group h2"]]) {
        await open(way);
        assert.match(await page.locator(headline).first().textContent(), /^Too hot\.?$/);
        await sees(page, parts.detail);
    }
});

/** Runs in the page: the names and details of places through which an arrow passes. */
function crossedTexts() {
    const points = [...document.querySelectorAll(".flow .wire")].flatMap((path) =>
        Array.from({ length: path.getTotalLength() / 4 }, (_, i) => path.getPointAtLength(4 * i).matrixTransform(path.getScreenCTM())));
    if (!points.length) throw new Error("there are no arrows");
    return [...document.querySelectorAll(".flow :is(.name, .sub, .place > p)")].filter((text) => {
        const { left, right, top, bottom } = text.getBoundingClientRect();
        return points.some(({ x, y }) => left < x && x < right && top < y && y < bottom);
    }).map((text) => text.textContent);
}

promise("ids are sorted, with an exact match first", { day: "first" }, async ({ board, page, open }) => {
    for (const id of ["room-10", "Cellar", "room", "room-2", "bedroom"]) board.add("home/thermostat", id, 1000, {});
    const listed = () => page.locator(".ids strong").allTextContents();
    await open("#ids");
    await sees(page, "5 ids");
    assert.deepEqual(await listed(), ["bedroom", "Cellar", "room", "room-2", "room-10"]);
    await page.getByRole("searchbox").fill("room");
    await sees(page, "4 ids with");
    assert.deepEqual(await listed(), ["room", "bedroom", "room-2", "room-10"]);
});

promise("emptying a search without matches keeps the focus", { day: "quiet" }, async ({ page, open }) => {
    await open("#ids");
    await page.getByRole("searchbox").fill("nowhere");
    await sees(page, "0 ids with");
    assert.equal(await page.locator(".list").textContent(), "No id or state matches.");
    await page.getByRole("searchbox").evaluate((field) => {
        field.value = "";
        field.dispatchEvent(new Event("input"));
        // A redraw before the answer arrives.
        dispatchEvent(new Event("resize"));
    });
    await sees(page, "14 ids");
    assert.equal(await focused(page), "INPUT");
});

promise("opening an id outside of the filter clears the filter", { day: "quiet" }, async ({ page, open }) => {
    const filter = () => Promise.all(["searchbox", "combobox"].map((role) => page.getByRole(role).inputValue()));
    await open("#ids/home/fridge");
    await page.getByRole("searchbox").fill("kitchen");
    await sees(page, "1 fridge id with");
    await page.getByRole("link", { name: "fridge/kitchen" }).click();
    await sees(page, "Why did it do that?");
    assert.deepEqual(await filter(), ["kitchen", "home/fridge"]);
    await open("#ids/home/bill/house");
    await page.locator(".ids [aria-current]", { hasText: "bill/house" }).waitFor();
    assert.deepEqual(await filter(), ["", ""]);
});

/** Adds 2,000 objects of a class. Only every second one has stored its tariff. */
function addMeters(board) {
    const field = (name, kind, unit, cell = null) => ({ name, state: name, kind, unit, default: cell && textOf(cell), default_cell: cell });
    const fields = [field("litres", "int", "L"), field("tariff", "Decimal", "<b>€</b>", "0.004"), field("street", "str", null), field("mean", "float", "L")];
    board.classes["city/meter"] = { fields, topics: [] };
    for (let i = 0; i < 2000; i += 1) {
        board.add("city/meter", `m${i}`, 1000, { litres: of(i * 7), street: textOf(`Mill Lane ${i}`), ...i % 2 && { tariff: textOf("0.0035") } });
    }
}

const firstRow = (page, id) => page.locator(".objects tbody tr:first-child strong").getByText(id, { exact: true }).waitFor();
const alignments = (page, cells) => page.locator(cells).evaluateAll((all) => all.map((cell) => getComputedStyle(cell).textAlign === "right"));

promise("the table fills the window, and has units and numbers aligned right", { day: "quiet", viewport: { width: 1920, height: 1000 } }, async ({ board, page, open }) => {
    addMeters(board);
    await open("#ids/city/meter");
    await firstRow(page, "m0");
    assert.ok((await page.locator(".objects").boundingBox()).width > 1800);
    const cells = (row) => page.locator(`.objects tbody tr:nth-child(${row}) td:not(:last-child)`).allTextContents();
    assert.deepEqual(await cells(1), ["m0", "0 L", "0.004 <b>€</b>", "Mill Lane 0", ""]);
    assert.deepEqual(await cells(2), ["m1", "7 L", "0.0035 <b>€</b>", "Mill Lane 1", ""]);
    for (const row of [".objects th", ".objects tbody tr:first-child td"]) {
        assert.deepEqual(await alignments(page, row), [false, true, true, false, true, true]);
    }
    assert.deepEqual((await page.evaluate(faults, CONTRAST_MIN)).faint, []);
    await page.getByRole("link", { name: "meter/m1", exact: true }).click();
    await page.locator(".one .state", { hasText: /^litres7L/ }).waitFor();
    await page.locator(".ids li", { hasText: "litres7 L" }).waitFor({ state: "attached" });

    await open("#ids/home/meter");
    await firstRow(page, "house");
    assert.deepEqual(await alignments(page, ".objects td"), [false, false, true, true], "without a class, the values decide");
});

promise("on a phone the table scrolls below its head and beside its ids", { day: "quiet", viewport: PHONE }, async ({ board, page, open }) => {
    addMeters(board);
    await open("#ids/city/meter");
    await firstRow(page, "m0");
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= document.documentElement.clientWidth));
    const corner = () => page.locator(".objects th").first().boundingBox();
    const before = await corner();
    const scrolled = await page.locator(".wide").evaluate((box) => {
        box.scrollTo(100, 500);
        return [box.scrollLeft, box.scrollTop];
    });
    assert.deepEqual([scrolled, await corner()], [[100, 500], before]);
});

promise("the search and the order survive a reload, also of an opened id", { day: "quiet" }, async ({ board, page, open }) => {
    addMeters(board);
    const isRestored = async () => {
        await firstRow(page, "m1999");
        await sees(page, "111 meter ids with “lane 19”");
        assert.equal(await page.getByRole("searchbox").inputValue(), "lane 19");
        assert.equal(await page.locator("[aria-sort=descending]").textContent(), "litres");
    };
    await open("#ids/city/meter");
    await page.getByRole("searchbox").fill("lane 19");
    await page.getByRole("button", { name: "litres" }).click();
    await page.locator("[aria-sort=ascending]", { hasText: "litres" }).waitFor();
    await page.getByRole("button", { name: "litres" }).click();
    await isRestored();
    await page.reload();
    await isRestored();
    await page.getByRole("link", { name: "meter/m1998" }).click();
    await sees(page, "Why did it do that?");
    await page.reload();
    await page.getByRole("link", { name: "All ids" }).click();
    await isRestored();

    await page.getByRole("searchbox").fill("a/b?c=#&");
    await page.reload();
    await sees(page, "0 meter ids with “a/b?c=#&”");
    await page.getByRole("searchbox").fill("");
    await page.reload();
    await sees(page, "2,000 meter ids");
});

promise("Enter saves an edit of one line, and Shift+Enter starts a second line", { day: "quiet" }, async ({ board, page, open }) => {
    const stored = () => board.ids.get("home/meter/house").states.get("tariff").text;
    const field = page.getByRole("textbox", { name: "New value of tariff" });
    await open("#ids/home/meter/house");
    // The form of a test message has a text field too.
    await page.getByRole("button", { name: "Send a test message" }).click();
    await page.locator(".send textarea").waitFor();
    await page.getByRole("button", { name: "Edit tariff" }).click();
    await field.fill("peak");
    await field.press("Enter");
    await sees(page, "Changed. Before:");
    assert.equal(stored(), "peak");

    await page.getByRole("button", { name: "Edit tariff" }).click();
    await field.fill("a");
    for (const key of ["Shift+Enter", "b", "Enter", "c"]) await field.press(key);
    await page.getByRole("button", { name: "Save" }).click();
    await field.waitFor({ state: "detached" });
    assert.equal(stored(), "a\nb\nc");
});

promise("an id says so if its timers may be incomplete", { day: "quiet" }, async ({ board, page, open }) => {
    const whole = board.whole.bind(board);
    board.whole = (type, id) => ({ ...whole(type, id), timers_next: id === "house" ? "0f" : null });
    await open("#ids/home/thermostat/office");
    await page.locator(".timer").waitFor();
    assert.doesNotMatch(await page.locator(".one").textContent(), /later timers/);
    await open("#ids/home/meter/house");
    await page.locator(".one", { hasText: "TimersThis id may have later timers. To list them, run fogfun timers home/meter house" }).waitFor();
});

promise("times do not wrap", { day: "trouble" }, async ({ board, page, open }) => {
    // Seen from two days later, every time has a weekday.
    const now = board.now.bind(board);
    board.now = () => ({ ...now(), time_ms: Date.now() + 48 * 3_600_000 });
    const views = [["", ".needs"], ["#ids", ".when"], ["#ids/home/fridge/garage", ".timer"], ["#why", ".call"], ["#letters", ".group"]];
    for (const width of [1280, PHONE.width]) {
        await page.setViewportSize({ width, height: 800 });
        for (const [way, ready] of views) {
            await open(way);
            await page.locator(ready).first().waitFor();
            const times = await page.evaluate(linesOfTimes);
            assert.ok(times.length, way);
            assert.deepEqual(times.filter(({ lines }) => 1 < lines), [], `${way} at ${width} px`);
        }
    }
});

/** Runs in the page: each time in the view, and how many lines it takes. */
function linesOfTimes() {
    const times = [];
    const walker = document.createTreeWalker(document.querySelector("main"), NodeFilter.SHOW_TEXT);
    while (walker.nextNode()) {
        for (const { 0: text, index } of walker.currentNode.data.matchAll(/(\w+day\s)?\d\d(:\d\d)+|\d+\s\w+\sago/g)) {
            const range = new Range();
            range.setStart(walker.currentNode, index);
            range.setEnd(walker.currentNode, index + text.length);
            times.push({ text, lines: new Set([...range.getClientRects()].map(({ top }) => top)).size });
        }
    }
    return times;
}

promise("a single board is offered a snapshot and three boards", { day: "quiet", viewport: PHONE }, async ({ page, open }) => {
    await open("#boards");
    await sees(page, "fogfun snapshot create /mnt/backup --data /var/lib/fogfun");
    await sees(page, "fogfun status --all --data /var/lib/fogfun");
    await sees(page, "--peers cellar-pi,SECOND,THIRD --boards 3");
    await isNarrow(page, open, "#boards");
});

promise("a board shows what it computes", { day: "trouble", viewport: PHONE }, async ({ page, open }) => {
    await open("#boards");
    await sees(page, "Computes: 4 cores, 85 % busy: home/bill 412/s");
    await isNarrow(page, open, "#boards");
});

// `promise` fails on any request outside of the prefix.
promise("the page works below a path prefix", { day: "trouble", prefix: "/api/hassio_ingress/token" }, async ({ page, open }) => {
    for (const way of WAYS) {
        await open(way);
        assert.equal(await page.locator("a:not([href^='#'])").count(), 0, way);
    }
    await page.getByRole("link", { name: "Dead letters" }).click();
    await page.getByRole("button", { name: "Send again" }).first().click();
    await sees(page, "Failed again");
});

promise("any id opens behind a proxy that decodes the path", { day: "quiet", prefix: "/api/hassio_ingress/token" }, async ({ page, open }) => {
    for (const id of ["bath/sensor", "Lamp #2", "who?", "50%25", ".."]) {
        const answered = page.waitForResponse(async (response) => response.url().includes("/v1/state") && (await response.json().catch(() => ({}))).id === id);
        await open(`#ids/home/thermostat/${encodeURIComponent(id)}`);
        assert.ok((await answered).ok(), id);
    }
});
