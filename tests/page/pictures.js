// Takes screenshots of each view (light and dark, desktop and phone) for review, or the README's screenshot.
// Usage: tests/page/run pictures [DIRECTORY] [VIEWS], classes [DIRECTORY], or readme
"use strict";

const fs = require("fs");
const { chromium } = require("playwright-core");
const { Board } = require("./board");
const { MACHINES, withHome } = require("./home");

const VIEWS = [["now", "trouble", ""], ["quiet", "quiet", ""], ["first", "first", ""], ["ids", "trouble", "#ids"], ["one", "trouble", "#ids/home/fridge/garage"], ["why", "trouble", "#why/home/bill/house"],
    ["all-calls", "trouble", "#why"], ["letters", "trouble", "#letters"], ["boards", "trouble", "#boards"], ["hostile", "hostile", "#ids"], ["hostile-letters", "hostile", "#letters"], ["hostile-why", "hostile", "#why"],
    ["alone", "quiet", "#boards"], ["tangled", "tangled", ""], ["no-ids", "first", "#ids"]];
const README = "docs/guide/page.png";
const SCREENS = { desk: { width: 1280, height: 800 }, phone: { width: 390, height: 844 } };

async function pictures(browser, [directory = "target/page", only = ""]) {
    fs.mkdirSync(directory, { recursive: true });
    for (const [name, day, way] of VIEWS.filter(([name]) => !only || only.split(",").includes(name))) {
        const board = new Board(day);
        const address = await board.listen();
        for (const [screen, viewport] of Object.entries(SCREENS)) {
            const page = await open(browser, address + way, { viewport });
            for (const colorScheme of ["light", "dark"]) {
                await page.emulateMedia({ colorScheme });
                await page.screenshot({ path: `${directory}/${name}-${screen}-${colorScheme}.png`, fullPage: true });
            }
            await page.close();
        }
        await board.stop();
    }
}

/** A real node with 3 and with 15 classes, after one rejected reading. */
async function classes(browser, [directory = "target/page"]) {
    for (const machines of [[], MACHINES]) {
        await withHome({ machines, seconds: 15 }, async (address, publish, { key }) => {
            publish("zigbee2mqtt/attic", '{"temperature": 900}');
            for (const [screen, viewport] of Object.entries(SCREENS)) {
                const page = await open(browser, `${address}#key=${key}`, { viewport });
                await page.getByText("implausible").first().waitFor();
                await page.screenshot({ path: `${directory}/classes-${3 + machines.length}-${screen}.png`, fullPage: true });
                await page.close();
            }
        });
    }
}

/**
 * Lets a real node run for the ten minutes that its chart shows. Uses the font Inter, which is closer to a
 * desktop's `system-ui` than Debian's fallback font.
 */
async function readme(browser) {
    await withHome({ machines: [], seconds: 600 }, async (address, _publish, { key }) => {
        const page = await open(browser, `${address}#key=${key}`, { viewport: { width: 1104, height: 800 }, deviceScaleFactor: 1.5, bypassCSP: true });
        // The header's last part is the name of the machine that takes the picture.
        await page.addStyleTag({ content: ":root { --sans: Inter, system-ui, sans-serif } header > p { visibility: hidden }" });
        await page.evaluate(() => dispatchEvent(new Event("resize")));
        const { y, height } = await page.locator(".flow").boundingBox();
        await page.screenshot({ path: README, clip: { x: 0, y: 0, width: 1104, height: y + height + 12 } });
    });
    console.log(`${README}: ${fs.statSync(README).size} bytes`);
}

async function open(browser, address, options) {
    const page = await browser.newPage(options);
    page.on("pageerror", (error) => console.error(address, error.message));
    await page.goto(address);
    await page.waitForSelector("main :is(h1, h2):visible");
    await page.waitForTimeout(400);
    return page;
}

async function main([what, ...rest]) {
    const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--no-sandbox"] });
    await { pictures, classes, readme }[what](browser, rest);
    await browser.close();
}

main(process.argv.slice(2));
