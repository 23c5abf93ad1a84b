// The views that the Now view links to: the listener's retained values, its clients with their subscriptions,
// and the last lines that each program has printed.

import { get } from "./api.js";
import { h, searchField } from "./dom.js";
import { inFull } from "./values.js";
import { number, way } from "./words.js";

const ROWS = 100;

export const retained = list("Retained values", "retained", "topic or value", (answer, query) => (query.topic == null
    ? h("table.listed", answer.retained.map((entry) => retainedRow(entry, query.after)))
    : answer.retained.map(({ value }) => h("pre.lines", inFull(value)))));

/** `after` is where the row's page begins, so that the node finds its topic as fast as it found that page. */
const retainedRow = ({ topic, value }, after) => h("tr",
    h("td", h("bdi", topic)),
    h("td", h("pre", inFull(value)), value.is_cut && h("a.small", { href: way("retained", null, null, { topic, after }) }, "Show the whole value")));

export const clients = list("Clients", "clients", "client, subscription or topic", (answer) =>
    h("table.listed", answer.clients.map((client) => h("tr",
        h("td", clientLink(client), h("p.small.soft", client.address ?? "absent", client.queued > 0 && `, ${number(client.queued)} queued`)),
        h("td", subscriptions(client))))));

export const clientLink = ({ id, user }) => [
    h("a", { href: way("clients", null, null, { id }) }, h("bdi", id)),
    user != null && [" ", h("bdi.soft", user)],
];

const subscriptions = ({ subscriptions: listed, subscriptions_count: count }) => [
    listed.map(({ filter, qos }) => h("p", h("code", filter), h("small.soft", ` QoS ${qos}`))),
    count > listed.length && h("p.soft", `and ${number(count - listed.length)} more`),
    !count && h("p.soft", "no subscriptions"),
];

/**
 * Makes a view that the node searches and pages. `path` is also the name of the list in its answer. The
 * parameter `id` or `topic` opens a single entry.
 */
function list(name, path, searched, showRows) {
    let query;
    let answer;
    /** Part of the search field's key. A new key replaces the field's text, which otherwise survives redraws. */
    let visits = 0;
    const load = (page, changed) => {
        query = { ...query, ...changed };
        page.remember({ id: query.id, topic: query.topic, find: query.find });
        page.ask();
    };
    return {
        name,
        command: () => "fogfun status --all",
        isOffered: () => false,
        enter({ parameters }) {
            const { id, topic, after, find = "" } = Object.fromEntries(parameters);
            query = { id, topic, after, find, max: ROWS };
            visits += 1;
            answer = null;
        },
        async ask(_page, signal) {
            answer = await get(path, query, signal);
        },
        show(page) {
            const opened = query.id ?? query.topic;
            const search = (event) => load(page, { find: event.target.value, after: null });
            const isFound = answer?.[path].length > 0;
            return [
                h("h1", opened == null ? name : [h("a", { href: way(path) }, name), ": ", h("bdi", opened)]),
                opened == null && searchField(`find ${path} ${visits}`, `Find ${searched}`, query.find, search),
                answer && showRows(answer, query),
                answer && (opened == null || !isFound) && h("p.row.small.soft.end", !isFound && (answer.next ? "No match yet." : "No match."),
                    query.after && h("button.plain", { onclick: () => load(page, { after: null }) }, "Show the first"),
                    answer.next && h("button.plain", { onclick: () => load(page, { after: answer.next }) }, "Show the next")),
            ];
        },
    };
}

let processes = null;

export const programs = {
    name: "Programs",
    command: () => "fogfun status --all",
    isOffered: () => false,
    async ask(_page, signal) {
        processes = (await get("programs", null, signal)).programs;
    },
    show: (page) => [
        h("h1", "What the programs have printed"),
        !page.refused && processes?.map(({ name, state, lines }) => h("section",
            h("h2", name, " ", h("small.soft", state)),
            lines.length ? h("pre.lines", lines.join("\n")) : h("p.soft", "Nothing so far."))),
    ],
};
