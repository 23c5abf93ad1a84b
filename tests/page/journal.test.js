// Promise: the page says only what the journal and the boards have reported, and keeps a search.
// The tests run Chromium against a mock node.
"use strict";

const assert = require("assert/strict");
const { of } = require("./board");
const { promise, sees, settled } = require("./mocked");

const NIGHT = Date.parse("2020-12-29T02:00+01:00");
const SECOND = 1000;

const reading = (second, value, more) => ({ type: "home/meter", id: "house", at_ms: NIGHT + second * SECOND, message: of(value), ...more });
const messages = (page) => page.locator(".full > :first-child pre").allTextContents();
const pointsOf = (values) => values.map((value, second) => [NIGHT + second * SECOND, value]);

/** Adds these fields to each answer about calls. */
function answerWith(board, fields) {
    const why = board.why.bind(board);
    board.why = (...request) => ({ ...why(...request), ...fields });
}

promise("a line is interrupted while its state has no value", { timezoneId: "Europe/Berlin" }, async ({ board, page, open }) => {
    answerWith(board, {
        series: [{ name: "level", points: pointsOf([20, null, 25, null, null]) }],
        steps: [{ name: "power", points: pointsOf([false, true, null, true, true]) }],
    });
    await open("#why/home/meter/house");
    const level = page.getByRole("img", { name: /^level: lowest 20 at .*, highest 25 at .*, no value since .*02:00:03$/ });
    assert.equal(await level.locator("path").getAttribute("d"), "M0 1000H250M500 0H750");
    const power = page.getByRole("img", { name: /^power: yes since .*02:00:03$/ });
    assert.equal(await power.locator("path").getAttribute("d"), "M0 1000H250V0H500M750 0H1000V0H1000");
});

promise("the charts name the states that they leave out, and shade the gaps of their own period", {}, async ({ board, page, open }) => {
    const gaps = [{ from_ms: NIGHT + SECOND, to_ms: NIGHT + 2 * SECOND }];
    answerWith(board, { series: [{ name: "level", points: pointsOf([1.0001, 1.0002, 1.0002]) }], uncharted: ["peak", "mean"], chart_gaps: gaps });
    await open("#why/home/meter/house");
    await sees(page, "These have no chart: peak, mean.");
    await sees(page, "1.0001 to 1.0002");
    assert.equal(await page.locator(".series rect").getAttribute("x"), "500");
});

promise("an enum's labels stand beside its line", { viewport: { width: 390, height: 844 } }, async ({ board, page, open }) => {
    answerWith(board, { series: [], steps: [{ name: "mode", points: pointsOf(["ECO", "COMFORT", "FROST_PROTECTION_WHILE_NOBODY_IS_AT_HOME"]) }] });
    await open("#why/home/meter/house");
    const line = await page.locator(".series svg").boundingBox();
    const labels = await page.locator(".series li").all();
    assert.equal(labels.length, 3);
    assert.ok(line.width >= 190, `${line.width} px are left for the line`);
    for (const label of labels) {
        const { x, width } = await label.boundingBox();
        assert.ok(x + width <= line.x);
    }
});

promise("a board that has just taken over says that another has the earlier calls", { day: "trouble" }, async ({ board, page, open }) => {
    board.journal = [];
    board.gaps = [];
    for (const way of ["#why/home/meter/house", "#why"]) {
        await open(way);
        await sees(page, "another board may have earlier ones");
        assert.doesNotMatch(await page.locator("main").textContent(), /Nothing has happened|no state/);
    }
    await open("#ids/home/meter/house");
    await page.getByRole("button", { name: "watts", exact: true }).click();
    await page.locator(".history", { hasText: "another board may have earlier ones" }).waitFor();
});

promise("a misspelt id is not mistaken for one that has had no call yet", { day: "quiet" }, async ({ page, open }) => {
    await open("#why/home/meter/huose");
    assert.doesNotMatch(await page.locator("main:not(:has(.progress))").textContent(), /Nothing has happened|another board/);
    await sees(page, "This id has no state either. Check its spelling");
});

promise("old data promises no takeover", { day: "trouble" }, async ({ board, page, open }) => {
    const healthy = (name, i) => ({ name, is_here: i === 0, serves: i === 0, lacks: 0, away_ms: null, heard_by: [] });
    await page.route("**/v1/boards", (route) => route.fulfill({ json: { boards: ["cellar-pi", "attic-pi", "kitchen-pi"].map(healthy) } }));
    await open("#boards");
    await sees(page, "If one board fails, the others continue automatically.");

    await page.unroute("**/v1/boards");
    await board.stop();
    await sees(page, "cellar-pi does not answer.");
    assert.doesNotMatch(await page.locator("main").textContent(), /continue automatically|up to date/);
    await sees(page, "Processing stops if fewer than two boards are available.");
});

promise("sites without a report come last in both directions", { day: "quiet" }, async ({ board, page, open }) => {
    const site = (name, report) => ({ name, health: "well", detail: "", is_connected: true, queued: 0, report });
    board.sites = { summary: "3 of 3 sites are well", sites: [site("silent", null), site("large", { free_bytes: 9e9 }), site("small", { free_bytes: 1e9 })] };
    await open("#sites");
    for (const expected of [["small", "large", "silent"], ["large", "small", "silent"]]) {
        await page.getByRole("button", { name: "Free disk" }).click();
        assert.deepEqual(await page.locator(".sites td:first-child").allTextContents(), expected);
    }
});

promise("a cause's link opens the causing call, also among calls of one millisecond", { day: "quiet" }, async ({ board, page, open }) => {
    const burst = [18.2, 19, 19.5, 19.9].map((celsius) => reading(0, celsius));
    const cause = { ...burst[2], order: NIGHT, rank: 2, from: { topic: "room" } };
    const command = reading(9, "cold", { from: { type: "home/meter", id: "house" }, causes: [cause], cancelled: ["off"] });
    board.journal = [command, ...burst];

    for (const link of [".call > summary a", ".causes a"]) {
        await open("#why/home/meter/house");
        await page.locator(".call", { hasText: "cold" }).locator("time").first().click();
        await page.locator(link).click();
        await page.locator(".call[open] pre", { hasText: /^19.5$/ }).waitFor();
        assert.deepEqual(await messages(page), ["19.5", "19.9"]);
    }
    await page.getByRole("button", { name: "Show newer" }).click();
    await sees(page, "cold");
});

promise("one minute as both ends covers that minute, and the footer names its offset", { day: "quiet", timezoneId: "America/St_Johns" }, async ({ board, page, open }) => {
    board.journal = [reading(60, 4), reading(59.999, 3), reading(0, 2), reading(-1, 1)];
    await open("#why/home/meter/house");
    await page.getByLabel("Since").fill("2020-12-28T21:30");
    await page.getByLabel("Until").fill("2020-12-28T21:30");
    await page.getByRole("button", { name: "Search" }).click();
    await settled(page);
    assert.deepEqual(await messages(page), ["3", "2"]);
    await sees(page, "--since 2020-12-28T21:30-03:30 --until 2020-12-28T21:30:59.999-03:30");
});

promise("a reload keeps the search of the journal", { day: "quiet", timezoneId: "Europe/Berlin" }, async ({ board, page, open }) => {
    board.journal = [reading(1, 7), reading(0, "a&b?"), reading(-1, "a&b?")];
    await open("#why/home/meter/house");
    await page.getByLabel("Since").fill("2020-12-29T02:00");
    await page.getByRole("searchbox").fill(" a&b? ");
    await page.getByRole("button", { name: "Search" }).click();
    await page.reload();
    await settled(page);
    assert.deepEqual(await messages(page), ['"a&b?"']);
    assert.equal(await page.getByLabel("Since").inputValue(), "2020-12-29T02:00");
});

for (const list of ["retained", "clients", "sites"]) {
    promise(`a reload keeps the search of the ${list}`, { day: "quiet" }, async ({ board, page, open }) => {
        board.sites = { summary: "0 of 0 sites are well", sites: [] };
        await page.route(/v1\/(retained|clients)/, (route) => route.fulfill({ json: { [list]: [], next: null } }));
        await open(`#${list}`);
        await page.getByRole("searchbox").fill("relay/#");
        await page.reload();
        assert.equal(await page.getByRole("searchbox").inputValue(), "relay/#");
    });
}

promise("a long search shows how far it has come, and can be stopped", { day: "quiet", timezoneId: "Europe/Berlin" }, async ({ board, page, open }) => {
    await open("#why");
    await settled(page);
    const overview = board.now.bind(board);
    board.now = () => ({ ...overview(), search_reached_ms: NIGHT });
    await page.route(/find=slow/, () => null);
    await page.getByRole("searchbox").fill("slow");
    await page.getByRole("button", { name: "Search" }).click();
    await sees(page, /back to 29\sDec\s2020\s02:00:00 so far/);

    const aborted = page.waitForEvent("requestfailed", (request) => request.url().includes("find=slow"));
    await page.getByRole("button", { name: "Stop" }).click();
    await aborted;
    await page.unroute(/find=slow/);
    await page.getByRole("button", { name: "Try again" }).click();
    await sees(page, "No recorded call matches.");
});

promise("a traceback keeps its lines", { day: "quiet" }, async ({ board, page, open }) => {
    const printed = "File \"app.py\", line 3\n    def (\n        ^\nSyntaxError: invalid syntax";
    const overview = board.now.bind(board);
    board.now = () => ({ ...overview(), needs: [{ headline: "Your last edit was not loaded", printed }] });
    await open();
    assert.equal(await page.locator(".needs pre").innerText(), printed);
});
