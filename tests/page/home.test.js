// Promise: the owner of a home with 15 classes finds what the node knows, on a phone and at a desk.
// The tests run the classes of home/app.py on a real node, and Chromium. With PICTURES, they save screenshots there.
"use strict";

const assert = require("assert/strict");
const { execFileSync, spawn } = require("child_process");
const { after, before, test } = require("node:test");
const { setTimeout: sleep } = require("timers/promises");
const { chromium } = require("playwright-core");
const { MACHINES, withHome } = require("./home");

const OPTIONS = { timeout: 900_000 };
const IDLE_CALLS = 3000;
const BATCH_CALLS = 100;
const MARKUP = "<img src=x onerror=alert(1)>";
const LOGIN = { username: "ada", password: "correct horse battery" };

let browser;
before(async () => { browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--no-sandbox"] }); });
after(() => browser.close());

const sees = (page, text) => page.getByText(text).filter({ visible: true }).first().waitFor();
const addUser = ({ data }) => execFileSync("fogfun", ["passwd", LOGIN.username, "--data", data], { input: LOGIN.password });

async function read(address, path, { key, username, password }) {
    const headers = key ? { "fogfun-key": key } : { authorization: `Basic ${btoa(`${username}:${password}`)}` };
    return (await fetch(`${address}v1/${path}`, { headers })).json();
}

async function until(holds) {
    while (!await holds()) await sleep(100);
}

/** Calls `look` with a page of this width. Any error of the browser fails the test. */
async function withPage(width, httpCredentials, look) {
    const context = await browser.newContext({ viewport: { width, height: 844 }, httpCredentials });
    const page = await context.newPage();
    const complaints = [];
    page.setDefaultTimeout(120_000);
    page.on("pageerror", (error) => complaints.push(error.stack));
    try {
        await look(page);
        assert.deepEqual(complaints, []);
    } finally {
        await context.close();
    }
}

/** Checks that the view fits the screen, and that no text has become markup. */
async function inspect(page, name) {
    const { width } = page.viewportSize();
    if (process.env.PICTURES) await page.screenshot({ path: `${process.env.PICTURES}/home-${name}-${width}.png`, fullPage: true });
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= document.documentElement.clientWidth), name);
    assert.equal(await page.locator("main img").count(), 0, name);
}

/** Repeats the washer's reading, slowly enough for the journal to keep each call. */
async function sendIdleCalls(address, { client, key }) {
    for (let sent = 0; sent < IDLE_CALLS; sent += BATCH_CALLS) {
        execFileSync("mosquitto_pub", [...client, "-t", "tele/washer/main", "-l"], { input: "1800\n".repeat(BATCH_CALLS) });
        await until(async () => (await read(address, "now", { key })).waiting_count === 0);
        await sleep(500);
    }
}

async function findsTheSwitch(page, address) {
    await page.goto(`${address}#ids/home/washer/main`);
    await page.getByRole("link", { name: "Objects", exact: true }).waitFor();
    await page.getByRole("button", { name: "heating", exact: true }).click();
    await page.locator(".history", { hasText: /Last recorded change at .*heating no → yes.*received measured 1800, from tele\/washer\/main/ }).waitFor();
    assert.equal(await page.locator(".history .need").count(), 0, "the journal has no gap");
    await sees(page, "5 calls without any effect");
    await inspect(page, "object");

    await page.getByRole("link", { name: "Why did it do that?" }).click();
    await page.getByRole("heading", { name: "Why did washer/main do that?" }).waitFor();
    await sees(page, "50 calls without any effect");
    await page.getByRole("button", { name: "mode", exact: true }).click();
    await sees(page, "mode ECO → FULL");
    await page.getByRole("button", { name: "is_clean", exact: true }).click();
    await sees(page, "No changes to is_clean have been recorded since");
    await page.getByLabel("Since").fill("2020-01-01T00:00");
    await page.getByRole("searchbox").fill("heating: true");
    await page.getByRole("button", { name: "Search" }).click();
    await page.locator(".calls:not([aria-busy]) > .call").waitFor();
    assert.equal(await page.locator(".call").count(), 1);
    await page.getByRole("img", { name: /^heating: yes since/ }).waitFor();
    await page.getByRole("img", { name: /^mode: FULL since/ }).waitFor();
    await inspect(page, "why");
}

async function findsWhatTheListenerHas(page, address) {
    await page.goto(address);
    await sees(page, "such as on zigbee2mqt/hall. The most similar topic of a function is zigbee2mqtt/{id}.");
    await sees(page, "1 dead letter");
    assert.doesNotMatch(await page.locator("main").textContent(), /set aside|\bids?\b(?!})/);
    await inspect(page, "now");

    await page.getByRole("link", { name: /^\d+ retained$/ }).click();
    await sees(page, "washer/main/watts");
    await inspect(page, "retained");
    await page.getByRole("searchbox").fill("ONERROR");
    await until(async () => await page.locator(".listed tr").count() === 1);
    assert.deepEqual(await page.locator(".listed td").allTextContents(), [`note/${MARKUP}`, MARKUP]);

    await page.goBack();
    await page.getByRole("link", { name: "<b>panel</b>" }).click();
    await sees(page, `panel/${MARKUP} QoS 1`);
    await inspect(page, "client");

    await page.getByRole("link", { name: /^Dead letters/ }).click();
    await page.getByRole("heading", { name: /^fogfun.Reject: 900/ }).waitFor();
    await inspect(page, "letters");
}

async function findsThePrintedLine(page, address) {
    await page.goto(address);
    await page.getByRole("link", { name: "What the programs have printed" }).click();
    await sees(page, "<b>main</b> heats with 1800.0 W");
    await inspect(page, "programs");
}

async function corrects(page, address, name, labels) {
    await page.goto(`${address}#ids/home/dryer/main`);
    for (const label of labels) {
        await page.getByRole("button", { name: `Edit ${name}` }).click();
        const choice = page.getByRole("combobox", { name: `New value of ${name}` });
        await choice.waitFor();
        assert.deepEqual(new Set(await choice.locator("option").allTextContents()), new Set(labels));
        await choice.selectOption({ label });
        await inspect(page, "choice");
        await page.getByRole("button", { name: "Save" }).click();
        await choice.waitFor({ state: "detached" });

        // The editor reads the stored value, and selects its choice.
        await page.reload();
        await page.getByRole("button", { name: `Edit ${name}` }).click();
        assert.equal(await choice.locator("option:checked").textContent(), label);
        await page.getByRole("button", { name: "Cancel" }).click();
    }
}

test("a switch, a retained value and a printed line are found among 15 classes", OPTIONS, () =>
    withHome({ machines: MACHINES, seconds: 2 }, async (address, publish, node) => {
        const panel = spawn("mosquitto_sub", [...node.client, "-i", "<b>panel</b>", "-t", `panel/${MARKUP}`], { stdio: "ignore" });
        try {
            publish("zigbee2mqt/hall", "{}");
            publish("zigbee2mqtt/attic", '{"temperature": 900}');
            publish(`note/${MARKUP}`, MARKUP, "-r");
            await sendIdleCalls(address, node);
            addUser(node);
            for (const width of [390, 1280]) {
                await withPage(width, LOGIN, async (page) => {
                    await findsTheSwitch(page, address);
                    await findsWhatTheListenerHas(page, address);
                    await findsThePrintedLine(page, address);
                    await corrects(page, address, "is_clean", ["yes", "no", "None"]);
                    await corrects(page, address, "mode", ["FULL", "ECO"]);
                    await corrects(page, address, "program", ["wool", "None", "cotton"]);
                });
            }
        } finally {
            panel.kill();
        }
    }));

test("the key and a user both show printed lines, and the values of a listener with an access list", OPTIONS, () =>
    withHome({ machines: [], seconds: 0, module: "guarded.yaml" }, async (address, publish, node) => {
        for (const topic of ["safe/a", "safe/b", "safe/c"]) publish(topic, "secret", "-r");
        const topics = ({ retained }) => retained.map(({ topic }) => topic);
        const first = await read(address, "retained?find=safe&max=2", node);
        assert.deepEqual(topics(first), ["safe/a", "safe/b"]);
        assert.deepEqual(topics(await read(address, `retained?find=safe&after=${first.next}`, node)), ["safe/c"]);
        assert.deepEqual(topics(await read(address, "retained?find=secret", node)), ["safe/a", "safe/b", "safe/c"]);
        for (const [filter, found] of [["safe/#", ["safe/a", "safe/b", "safe/c"]], ["+/b", ["safe/b"]], ["afe/#", []]]) {
            assert.deepEqual(topics(await read(address, `retained?find=${encodeURIComponent(filter)}`, node)), found);
        }

        await withPage(390, undefined, async (page) => {
            await page.goto(`${address}#retained`);
            await sees(page, "Open this page with its link");
            await inspect(page, "locked");
            await page.goto(`${address}#key=${node.key}`);
            await page.goto(`${address}#retained`);
            await sees(page, "secret");
            await inspect(page, "guarded");
            await page.goto(`${address}#programs`);
            await page.locator("main section h2", { hasText: "app.py" }).first().waitFor();
        });

        addUser(node);
        const { retained } = await read(address, "retained?find=secret", LOGIN);
        assert.deepEqual(retained.map(({ value }) => value.text), ["secret", "secret", "secret"]);
    }));
