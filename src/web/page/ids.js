// The view Objects, or Ids without a class: a searchable list of all ids or a table of one function's, and
// the selected id beside it.

import { get } from "./api.js";
import { find, h, searchField, select } from "./dom.js";
import * as one from "./one.js";
import { testMessage } from "./send.js";
import * as table from "./table.js";
import { pairs } from "./values.js";
import { lacking, lastArgument, many, nounOf, now, number, prefixOf, sentence, typeName, way } from "./words.js";

const ROWS = 50;
/** The most ids that the API returns at once. Beyond that, the user must narrow the search. */
const ROWS_MAX = 500;
const PARTS_MAX = 6;

let query = "";
/** The function type whose ids are listed, or null for all. */
let kind = null;
let order = table.BY_ID;
let rows = ROWS;
/** The API's cursor for continuing a search that has found nothing so far. */
let after = null;
/** The last answer, and in `asked` the search that it belongs to. */
let list = null;
/** Part of the search field's key. A new key replaces the field's text, which otherwise survives redraws. */
let replaced = 0;
const question = () => `${kind} ${query}`;
/** The function type of the table: the one that the last answer is for, or the only one. */
const tableType = () => list.type ?? (list.types.length === 1 ? list.types[0] : null);

export default {
    get name() {
        return sentence(`${nounOf()}s`);
    },
    command: ({ type, id }) => `fogfun state ${id == null ? "list" : `get ${type} ${lastArgument(id)}`}`,
    enter(page) {
        const { parameters } = page;
        const isListed = list?.ids.some(({ type, id }) => type === page.type && id === page.id);
        if (parameters.toString()) {
            choose(page.id == null ? page.type : parameters.get("type"));
            replaceQuery(parameters.get("find") ?? "");
            order = { name: parameters.get("sort") ?? table.BY_ID.name, isDescending: parameters.has("descending") };
        } else if (page.id == null) {
            choose(page.type);
        } else if (!isListed && (query || kind)) {
            // The filter would hide the id that the user opens.
            choose(null);
            replaceQuery("");
            rows = ROWS;
            list = null;
        }
        remember(page);
    },
    async ask(page, signal) {
        const asked = question();
        const sorting = { sort: order.name, descending: order.isDescending ? 1 : null };
        await Promise.all([
            one.ask(page, signal),
            get("ids", { type: kind, shown: query, after, max: rows, ...sorting }, signal).then((answer) => {
                list = { ...answer, asked, type: kind };
            }),
        ]);
    },
    show: (page) => h(page.id == null ? "div.broad" : "div.broad.chosen",
        h("h1", headline()),
        lacking(list?.lacks),
        isEmpty()
            ? h("p.lead", `An ${nounOf()} appears with its first message. In most modules the id comes from the topic: `,
                "a message on home/kitchen/temperature is for the id “kitchen”.")
            : search(page),
        page.id == null && testMessage(page),
        h("div.split" + (page.id == null ? "" : ".open"),
            h("div.list", list && !isEmpty() && found(page)),
            page.id != null && one.show(page, list?.classes[page.type], kind))),
};

function choose(type) {
    if (type === kind) return;
    kind = type;
    order = table.BY_ID;
    after = null;
}

function replaceQuery(text) {
    if (text === query) return;
    query = text;
    after = null;
    replaced += 1;
}

const remember = (page) => page.remember({
    type: page.id == null ? null : kind,
    find: query,
    sort: order.name === table.BY_ID.name ? null : order.name,
    descending: order.isDescending ? 1 : null,
});

/** Whether the node has no ids at all. */
const isEmpty = () => list?.asked === question() && !list.ids.length && !list.lacks && !query && !kind;

function headline() {
    if (!list) return sentence(`${nounOf()}s`);
    const { ids, next, matches } = list;
    const what = kind ? `${typeName(kind)} ${nounOf(kind)}` : nounOf();
    const count = next ? `More than ${number(matches)} ${what}s` : ids.length || query ? many(matches, what) : `No ${what}s yet`;
    if (list.asked !== question()) return "Searching …";
    if (query) return `${count} with “${query.trim()}”`;
    const lately = ids.filter(({ last_ms: last }) => last && now() - last < 60_000).length;
    return !ids.length || next || ids.length < matches ? count : `${count}, ${lately === ids.length ? "all" : number(lately)} active in the last minute`;
}

const search = (page) => searchField(`find ${replaced}`, "Find id or value", query,
    (event) => {
        query = event.target.value;
        [rows, after] = [ROWS, null];
        page.ask();
        remember(page);
    },
    select("Function", kind ?? "", (event) => { location.hash = way("ids", event.target.value); },
        [...new Set(["", ...(list?.types ?? []), kind ?? ""])].map((type) => [type, typeName(type) || "All functions"])));

function found(page) {
    const { ids, next, matches, classes } = list;
    const type = page.id == null ? tableType() : null;
    const noun = nounOf(kind);
    const more = () => {
        rows = Math.min(ROWS_MAX, rows * 3);
        page.ask();
    };
    const sort = (chosen) => {
        order = chosen;
        find(".wide").scrollTop = 0;
        page.ask();
        remember(page);
    };
    const end = ids.length > 0 && (next || ids.length < matches) && h("p.small.soft.end",
        `Only ${many(ids.length, `${noun} is`, `${noun}s are`)} shown. `,
        next && `Only ${number(matches)} were sorted, so others may belong between them. `,
        rows < ROWS_MAX
            ? h("button.plain", { onclick: more }, "Show more")
            : "Search for a part of an id or a value to find the others.");
    if (type && ids.length > 0) return h("div.wide", { key: "table" }, table.show(classes[type], ids, order, sort), end);
    return [
        h("ul.ids", ids.map((entry) => row(entry, classes[entry.type], page))),
        !ids.length && next && [
            h("p.soft", `No match yet. Only some of the ${noun}s have been searched.`),
            h("button.plain.small", { onclick: () => { after = next; page.ask(); } }, "Continue searching"),
        ],
        !ids.length && !next && h("p.soft", after ? `No match in the remaining ${noun}s.` : `No ${noun} or state matches.`),
        end,
    ];
}

function row(entry, ofClass, page) {
    const { type, id, states } = entry;
    return h("li", { key: `${type}/${id}` },
        h("a", { href: way("ids", type, id), "aria-current": page.id === id && page.type === type && "true" },
            h("span.id", h("span.soft", prefixOf({ type, id })), h("strong", h("bdi", id))),
            h("span.pairs", (ofClass ? table.fieldsOf(ofClass, states).filter(({ cell }) => cell) : states).map(summary)),
            table.lastCall("span.when", entry)));
}

/** Summarises a state: an object by its fields, and any other as its cell. */
const summary = (state) => {
    const { name, label = name, value, entries } = state;
    const isObject = entries == null && value?.json instanceof Object && !Array.isArray(value.json);
    return isObject ? pairs(value, PARTS_MAX) : h("span", h("i", label), table.cellOf(state));
};
