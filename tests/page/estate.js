// Runs the classes of estate/app.py on a real node for the tests of one file, each with a page of its own.
// Needs pip's `fogfun` and `mosquitto_pub` in PATH. With PICTURES, the tests save screenshots there.
"use strict";

const assert = require("assert/strict");
const { execFileSync, spawn } = require("child_process");
const { once } = require("events");
const fs = require("fs");
const os = require("os");
const path = require("path");
const { after, before, test } = require("node:test");
const { setTimeout: sleep } = require("timers/promises");
const { chromium } = require("playwright-core");
const { freePort } = require("./ports");

const WAIT_MS_MAX = 120_000;
const WIDTHS = [390, 1280];

class Estate {
    directory = fs.mkdtempSync(path.join(os.tmpdir(), "fogfun-estate-"));
    /** The blank makes a command fail unless it quotes the directory. */
    data = path.join(this.directory, "own data");
    /** The meters' output waits while this file exists. */
    lock = path.join(this.directory, "lock");

    async start() {
        this.port = await freePort();
        const page = await freePort();
        this.address = `http://127.0.0.1:${page}/`;
        this.node = spawn("fogfun", ["run", "module.yaml", "--data", this.data, "--page", page], {
            cwd: path.join(__dirname, "estate"),
            env: { ...process.env, PORT: this.port, LOCK: this.lock },
            stdio: "ignore",
        });
        this.exited = once(this.node, "exit");
        await until(async () => (await this.read("now").catch(() => ({}))).listener);
    }

    async stop(signal) {
        this.node.kill(signal);
        await this.exited;
    }

    get key() {
        return fs.readFileSync(path.join(this.data, "page-key"), "utf8").trim();
    }

    /** The options with which Mosquitto's clients reach the node. */
    get client() {
        return ["-h", "127.0.0.1", "-p", this.port, "-q", "1"];
    }

    /** Publishes each payload, none of which may be empty. */
    publish(topic, ...payloads) {
        execFileSync("mosquitto_pub", [...this.client, "-t", topic, "-l"], { input: payloads.join("\n") });
    }

    async read(route) {
        return (await fetch(`${this.address}v1/${route}`, { headers: { "fogfun-key": this.key } })).json();
    }

    /** The text of a field, such as `van/a/latitude`, or undefined if it is not stored. */
    async stored(field) {
        return (await this.read(`state/estate/${field}`)).value?.text;
    }

    /** Runs a command on the node's data, and returns what it prints. */
    run(words, input) {
        return execFileSync("fogfun", [...words, "--data", this.data], { input, encoding: "utf8", stdio: "pipe" });
    }
}

async function until(holds) {
    const end = Date.now() + WAIT_MS_MAX;
    while (!await holds()) {
        assert.ok(Date.now() < end, `timed out: ${holds}`);
        await sleep(100);
    }
}

const estate = new Estate();
let browser;

before(async () => {
    browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--no-sandbox"] });
    await estate.start();
});

after(async () => {
    await browser.close();
    fs.rmSync(estate.lock, { force: true });
    await estate.stop();
    fs.rmSync(estate.directory, { recursive: true });
});

/** Defines a test with a page. Any error of the browser fails it. `options` go to `newPage`. */
function promise(name, check, options = {}) {
    test(name, { timeout: 600_000 }, async () => {
        const page = await browser.newPage({ viewport: { width: WIDTHS.at(-1), height: 844 }, ...options });
        const complaints = [];
        page.setDefaultTimeout(WAIT_MS_MAX);
        page.on("pageerror", (error) => complaints.push(error.stack));
        const open = async (way = "") => {
            await page.goto(`${estate.address}#key=${estate.key}`);
            await page.goto(`${estate.address}#${way}`);
        };
        const sees = (text) => page.getByText(text).filter({ visible: true }).first().waitFor();
        const button = (label) => page.getByRole("button", { name: label, exact: true });
        try {
            await check({ page, open, sees, button });
            assert.deepEqual(complaints, []);
        } finally {
            await page.close();
        }
    });
}

/** Checks that the view fits a phone and a desk. */
async function inspect(page, name) {
    for (const width of WIDTHS) {
        await page.setViewportSize({ width, height: 844 });
        await page.evaluate(() => dispatchEvent(new Event("resize")));
        if (process.env.PICTURES) await page.screenshot({ path: `${process.env.PICTURES}/estate-${name}-${width}.png`, fullPage: true });
        assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= document.documentElement.clientWidth), name);
    }
}

module.exports = { estate, inspect, promise, until };
