// The Sites view: a hub's sites in a table that can be sorted and searched, the worst first.

import { get } from "./api.js";
import { h, searchField } from "./dom.js";
import { sortingHead } from "./table.js";
import { bytes, many, number, say, span } from "./words.js";

const ROWS = 100;
/** More rows would slow every redraw. Beyond that, the user must search or sort. */
const ROWS_MAX = 500;

const { compare } = new Intl.Collator("en", { numeric: true });
const byText = (text) => (a, b) => compare(text(a), text(b));
const byNumber = (value) => (a, b) => value(a) - value(b);

function link({ is_connected: isConnected, has_connected: hasConnected, away_ms: away }) {
    if (isConnected) return "connected";
    return hasConnected ? `away ${span(away)}` : "never";
}
const fogfun = ({ report }) => report?.fogfun_version ?? "";
const application = ({ report }) => report?.application_version ?? "";
const free = ({ report }) => report?.free_bytes;

/** Each column's first order has the worst first. `rank` is a site's place in the node's answer. */
const COLUMNS = [
    { name: "Site", cell: ({ name }) => h("bdi", name), order: byText(({ name }) => name) },
    { name: "Health", cell: ({ health }) => h(health === "sick" ? "span.need" : "span", health), order: byNumber(({ rank }) => rank) },
    { name: "Link", cell: link, order: byNumber(({ away_ms: away }) => -(away ?? -1)) },
    { name: "Queued", cell: ({ queued }) => number(queued), order: byNumber(({ queued }) => -queued) },
    { name: "FogFun", cell: fogfun, order: byText(fogfun) },
    { name: "Application", cell: application, order: byText(application) },
    { name: "Free disk", cell: (site) => free(site) != null && bytes(free(site)), order: byNumber((site) => free(site) ?? 0), isEmpty: (site) => free(site) == null },
];

/** The last answer. */
let table = null;
let query = "";
let order = { name: "Health" };
let rows = ROWS;
/** Part of the search field's key. A new key replaces the field's text, which otherwise survives redraws. */
let visits = 0;

export default {
    name: "Sites",
    command: () => "fogfun sites",
    isOffered: (page) => page.now?.sites != null,
    enter({ parameters }) {
        query = parameters.get("find") ?? "";
        visits += 1;
    },
    async ask(_page, signal) {
        const { summary, sites } = await get("sites", null, signal);
        table = { summary, sites: sites.map((site, rank) => ({ ...site, rank })) };
    },
    show(page) {
        if (!table) return h("h1", "Sites");
        if (page.now.sites == null) return [h("h1", "No sites"), h("p.lead", say("A hub declares its sites under its listener's `sites`."))];
        const found = table.sites.filter(matches).sort(compareSites);
        return [
            // The table names the sites that need the operator.
            h("h1", table.summary.split(":")[0]),
            search(page),
            h("div.wide", { key: "table" }, h("table.sites",
                h("thead", h("tr", COLUMNS.map((column) => head(column, page)), h("th", "Detail"))),
                h("tbody", found.slice(0, rows).map(row)))),
            end(found.length, page),
        ];
    },
};

/** Sites with an empty cell come last in both directions. */
function compareSites(a, b) {
    const { order: ascending, isEmpty = () => false } = COLUMNS.find(({ name }) => name === order.name);
    return isEmpty(a) - isEmpty(b) || (order.isDescending ? -1 : 1) * ascending(a, b) || a.rank - b.rank;
}

const matches = (site) => [site.name, site.health, link(site), fogfun(site), application(site), site.detail]
    .some((text) => text.toLowerCase().includes(query.trim().toLowerCase()));

const search = (page) => searchField(`find ${visits}`, "Find site, version or problem", query, (event) => {
    query = event.target.value;
    rows = ROWS;
    page.remember({ find: query });
    page.draw();
});

const head = (column, page) => sortingHead(column, order, (chosen) => {
    order = chosen;
    page.draw();
});

const row = (site) => h("tr", { key: site.name },
    COLUMNS.map(({ cell }) => h("td", cell(site))),
    h(site.health === "sick" ? "td" : "td.soft", h("bdi", say(site.detail))));

function end(count, page) {
    const more = () => {
        rows = ROWS_MAX;
        page.draw();
    };
    if (count === 0) return h("p.soft.end", query ? "No site matches." : "No user is a site yet.");
    return rows < count && h("p.small.soft.end", `The first ${number(rows)} of ${many(count, "site")} are shown. `,
        rows < ROWS_MAX ? h("button.plain", { onclick: more }, "Show more") : "Search or sort to find the others.");
}
