// Defines tests that run Chromium against a mock node.
"use strict";

const assert = require("assert/strict");
const { after, before, test } = require("node:test");
const { chromium } = require("playwright-core");
const { Board } = require("./board");

let browser;
before(async () => { browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--no-sandbox"] }); });
after(() => browser.close());

/** Defines a test with its own page and mock node. Any browser error, such as a CSP violation, fails it. */
function promise(name, { day, password, prefix, ...options }, check) {
    test(name, { timeout: 300_000 }, async () => {
        const board = new Board(day, { password, prefix });
        const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, reducedMotion: "reduce", ...options });
        const complaints = [];
        try {
            const address = await board.listen();
            const page = await context.newPage();
            // After a slow answer a view pauses ten times as long, for up to 100 s.
            page.setDefaultTimeout(120_000);
            page.on("pageerror", (error) => complaints.push(error.stack));
            // The browser also logs each failed request. The tests check how the page handles those.
            page.on("console", (message) => message.type() === "error" && !message.text().startsWith("Failed to load resource") && complaints.push(message.text()));
            page.on("request", (request) => request.url().startsWith(address) || request.url().startsWith("data:") || complaints.push(`asks ${request.url()}`));
            const open = async (way = "") => {
                await page.goto(address + way);
                await page.locator("main h1, main h2").first().waitFor({ state: "attached" });
            };
            await check({ board, page, open });
            assert.deepEqual(complaints, []);
        } finally {
            await context.close();
            await board.stop();
        }
    });
}

const sees = (page, text) => page.getByText(text).filter({ visible: true }).first().waitFor();
const settled = (page) => page.locator(".calls:not([aria-busy])").waitFor();

module.exports = { promise, sees, settled };
