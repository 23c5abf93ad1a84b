// Promise: each board of a cluster has a page, and shows the calls from when it was active.
// The tests run the classes of estate/app.py on three real nodes, and Chromium.
"use strict";

const assert = require("assert/strict");
const { execFileSync, spawn } = require("child_process");
const { once } = require("events");
const fs = require("fs");
const os = require("os");
const path = require("path");
const { test } = require("node:test");
const { setTimeout: sleep } = require("timers/promises");
const { chromium } = require("playwright-core");
const { freePort } = require("./ports");

const WAIT_MS_MAX = 120_000;

class Board {
    constructor(directory, peers, port, page) {
        this.data = path.join(directory, port);
        this.address = `http://127.0.0.1:${page}/`;
        const cluster = ["--peers", peers.map((peer) => `127.0.0.1:${peer}`).join(), "--boards", "3", "--cluster-port", port];
        this.options = [...cluster, "--cluster-key", path.join(directory, "key"), "--data", this.data, "--page", page];
    }

    async start() {
        const env = { ...process.env, PORT: await freePort(), LOCK: path.join(this.data, "none") };
        this.node = spawn("fogfun", ["run", "module.yaml", ...this.options], { cwd: path.join(__dirname, "estate"), env, stdio: "ignore" });
        this.exited = once(this.node, "exit");
    }

    async stop() {
        this.node.kill();
        await this.exited;
    }

    get key() {
        return fs.readFileSync(path.join(this.data, "page-key"), "utf8").trim();
    }

    /** Returns the status of a request, or 0 while the board does not answer. */
    async status(route, options = {}) {
        try {
            return (await fetch(`${this.address}v1/${route}`, { headers: { "fogfun-key": this.key }, ...options })).status;
        } catch {
            return 0;
        }
    }

    run(...words) {
        return execFileSync("fogfun", [...words, "--data", this.data], { encoding: "utf8" });
    }
}

async function until(find) {
    const end = Date.now() + WAIT_MS_MAX;
    for (;;) {
        const found = await find();
        if (found) return found;
        assert.ok(Date.now() < end, `timed out: ${find}`);
        await sleep(200);
    }
}

const activeOf = (boards) => until(async () => {
    const statuses = await Promise.all(boards.map((board) => board.status("now")));
    return statuses.every(Boolean) && boards[statuses.indexOf(200)];
});

async function check(boards, page) {
    const sees = (text) => page.getByText(text).first().waitFor();
    const first = await activeOf(boards);
    const standby = boards.find((board) => board !== first);
    for (const route of ["now", "why", "me", "standby/ids"]) assert.equal(await standby.status(route), 503, route);
    assert.equal(await standby.status("now", { headers: {} }), 503);
    assert.equal(await standby.status("standby/why", { headers: { "fogfun-key": first.key } }), 401);
    assert.equal(await standby.status("standby/records", { method: "POST" }), 403);

    await page.goto(standby.address);
    await sees("Open this page with its link");
    await page.goto(`${standby.address}#key=${standby.key}`);
    await sees("This board is a standby for");
    await page.locator(`.lead a[href="${first.address}"]`).waitFor();
    assert.equal(await page.locator(".boards tr").count(), 3);

    await until(() => first.run("call", "estate/heater", "early", "demand", "is_cold=true", "--yes"));
    await first.stop();
    const second = await activeOf(boards.filter((board) => board !== first));
    await first.start();
    await activeOf(boards);

    await page.goto(`${second.address}#key=${second.key}`);
    await page.goto(`${second.address}#why/estate/heater/early`);
    const link = page.locator(`main a[href="${first.address}#why/estate/heater/early"]`);
    await link.waitFor();
    await page.goto(`${first.address}#key=${first.key}`);
    await page.goto(`${first.address}#why/estate/heater/early`);
    await page.locator(".call", { hasText: "power yes" }).waitFor();
    assert.match(first.run("why", "estate/heater", "early"), /power: nothing → true.*The newest are on the active board/s);
}

test("a standby links to the active board, and shows its own calls", { timeout: 600_000 }, async () => {
    const directory = fs.mkdtempSync(path.join(os.tmpdir(), "fogfun-standby-"));
    execFileSync("fogfun", ["cluster", "key", path.join(directory, "key")]);
    const ports = (await Promise.all(Array.from({ length: 6 }, freePort))).map(String);
    const boards = ports.slice(0, 3).map((port, i, peers) => new Board(directory, peers, port, ports[3 + i]));
    const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--no-sandbox"] });
    try {
        await Promise.all(boards.map((board) => board.start()));
        const page = await browser.newPage();
        const complaints = [];
        page.setDefaultTimeout(WAIT_MS_MAX);
        page.on("pageerror", (error) => complaints.push(error.stack));
        await check(boards, page);
        assert.deepEqual(complaints, []);
    } finally {
        await browser.close();
        await Promise.all(boards.map((board) => board.stop()));
        fs.rmSync(directory, { recursive: true });
    }
});
