// Promise: one click opens the page of a node without users, and no other server on the host gets its key.
// The tests run the fridge example without a broker, and Chromium.
"use strict";

const assert = require("assert/strict");
const { spawn } = require("child_process");
const { once } = require("events");
const fs = require("fs");
const http = require("http");
const os = require("os");
const path = require("path");
const { after, before, test } = require("node:test");
const { setTimeout: sleep } = require("timers/promises");
const { chromium } = require("playwright-core");
const { freePort } = require("./ports");

let browser;
before(async () => { browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--no-sandbox"] }); });
after(() => browser.close());

/** A node with its own data directory. */
class Fridge {
    data = fs.mkdtempSync(path.join(os.tmpdir(), "fogfun-key-"));

    async start(port) {
        const env = { ...process.env, BROKER: `127.0.0.1:${await freePort()}` };
        this.child = spawn(process.env.FRIDGE, ["run", "--data", this.data, "--page", String(port)], { env, stdio: "ignore" });
        this.exited = once(this.child, "exit");
        this.address = `http://127.0.0.1:${port}/`;
        while (!await fetch(this.address).catch(() => null)) {
            assert.equal(this.child.exitCode, null);
            await sleep(100);
        }

        this.key = fs.readFileSync(path.join(this.data, "page-key"), "utf8").trim();
        this.link = `${this.address}#key=${this.key}`;
    }

    async stop() {
        this.child?.kill();
        await this.exited;
    }
}

/** Defines a test with a fresh browser profile, and two nodes that have not started. */
function promise(name, check) {
    test(name, { timeout: 600_000 }, async () => {
        const nodes = [new Fridge(), new Fridge()];
        const context = await browser.newContext();
        const complaints = [];
        context.setDefaultTimeout(120_000);
        context.on("weberror", (error) => complaints.push(error.error().stack));
        const open = async (address) => {
            const page = await context.newPage();
            await page.goto(address);
            return page;
        };

        try {
            await check({ context, nodes, open });
            assert.deepEqual(complaints, []);
        } finally {
            await context.close();
            for (const node of nodes) {
                await node.stop();
                fs.rmSync(node.data, { recursive: true });
            }
        }
    });
}

/** The footer's command names the data directory of the node that has answered. */
const showsNode = (page, { data }) => page.locator("footer", { hasText: data }).waitFor();
const asksForLink = (page) => page.getByRole("heading", { name: "Open this page with its link" }).waitFor();

promise("the page says how to get the link, and a bookmark works after a restart", async ({ nodes: [node], open }) => {
    const port = await freePort();
    await node.start(port);
    const page = await open(node.address);
    await asksForLink(page);
    await page.getByText("sudo fogfun status").waitFor();
    if (process.env.PICTURES) await page.screenshot({ path: `${process.env.PICTURES}/key.png` });

    // Only the fragment differs, so the browser does not load the page again.
    await page.goto(node.link);
    await showsNode(page, node);
    assert.equal(page.url(), node.address);
    await page.close();

    await node.stop();
    await node.start(port);
    await showsNode(await open(`${node.address}#boards`), node);
});

promise("a wrong key opens nothing, and does not replace the right one", async ({ nodes: [node], open }) => {
    await node.start(await freePort());
    const wrong = `${node.address}#key=${"0".repeat(32)}`;
    await asksForLink(await open(wrong));

    for (const address of [node.link, wrong, node.address]) await showsNode(await open(address), node);
});

promise("two nodes work in one browser, at two ports or in turns at one", async ({ nodes: [attic, cellar], open }) => {
    const port = await freePort();
    await attic.start(port);
    await cellar.start(await freePort());
    for (const node of [attic, cellar]) await showsNode(await open(node.link), node);
    for (const node of [attic, cellar]) await showsNode(await open(node.address), node);

    await attic.stop();
    await cellar.stop();
    await cellar.start(port);
    const page = await open(cellar.link);
    await showsNode(page, cellar);

    await cellar.stop();
    await attic.start(port);
    await showsNode(page, attic);
    await showsNode(await open(attic.address), attic);
});

promise("a server at another port of the host learns nothing", async ({ context, nodes: [node], open }) => {
    await node.start(await freePort());
    const page = await open(node.link);
    await showsNode(page, node);

    const heard = [];
    const server = http.createServer((request, response) => {
        heard.push(request.url, ...request.rawHeaders);
        response.writeHead(200, { "content-type": "text/html", connection: "close" }).end("<p>Hello");
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    try {
        await page.goto(`http://127.0.0.1:${server.address().port}/`);
        assert.equal(await page.evaluate(() => localStorage.length + sessionStorage.length), 0);
        assert.ok(heard.length > 0 && !heard.join().includes(node.key), heard.join());
        assert.deepEqual(await context.cookies(), []);
    } finally {
        server.close();
        server.closeAllConnections();
    }
});

promise("the link works in a browser that forbids storage", async ({ context, nodes: [node], open }) => {
    await context.addInitScript(() => Object.defineProperty(window, "localStorage", { get() { throw new Error("forbidden"); } }));
    await node.start(await freePort());
    await showsNode(await open(node.link), node);
    await asksForLink(await open(node.address));
});
