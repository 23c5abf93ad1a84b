// The Ids view: a searchable list of all ids or a table of one function's, and the selected id beside it.

import { get } from "./api.js";
import { h } from "./dom.js";
import * as one from "./one.js";
import { testMessage } from "./send.js";
import * as table from "./table.js";
import { pairs } from "./values.js";
import { ago, many, now, number, quoted, saySentence, sentence, typeName, way } from "./words.js";

const ROWS = 50;
/** The most ids that the API returns at once. Beyond that, the user must narrow the search. */
const ROWS_MAX = 500;
const PARTS_MAX = 6;

let query = "";
/** The function type whose ids are listed, or null for all. */
let kind = null;
let rows = ROWS;
/** The API's cursor for continuing a search that has found nothing so far. */
let after = null;
/** The last answer, and in `asked` the search that it belongs to. */
let list = null;
/** Part of the search field's key. A new key empties the field, whose text otherwise survives redraws. */
let cleared = 0;
const question = () => `${kind} ${query}`;
/** The function type of the table: the chosen one, or the only one. */
const tableType = () => kind ?? (list?.types.length === 1 ? list.types[0] : null);

export default {
    name: "Ids",
    command: ({ type, id }) => `fogfun state ${id == null ? "list" : `get ${type} ${quoted(id)}`}`,
    /** Clears the filter if it would hide the id that the user opens. */
    enter(page) {
        const isListed = list?.ids.some(({ type, id }) => type === page.type && id === page.id);
        if (page.id == null || isListed || !(query || kind)) return;
        [query, kind, rows, after, list] = ["", null, ROWS, null, null];
        cleared += 1;
    },
    async ask(page, signal) {
        if (page.id == null && kind !== page.type) [kind, after] = [page.type, null];
        const asked = question();
        const sorted = table.sortingOf(tableType());
        await Promise.all([
            one.ask(page, signal),
            get("ids", { type: kind ?? sorted.type, find: query, after, max: rows, ...sorted.query }, signal).then((answer) => {
                list = { ...answer, asked };
            }),
        ]);
    },
    show: (page) => h("div" + (page.id == null ? "" : ".chosen"),
        h("h1", headline()),
        list?.lacks && h("p.need", saySentence(sentence(list.lacks))),
        isEmpty()
            ? h("p.lead", "An id appears with its first message. In most modules the id comes from the topic: ",
                "a message on home/kitchen/temperature is for the id “kitchen”.")
            : search(page),
        page.id == null && testMessage(page),
        h("div.split" + (page.id == null ? "" : ".open"),
            h("div.list", list && !isEmpty() && found(page)),
            page.id != null && one.show(page, list?.classes[page.type], kind))),
};

/** Whether the node has no ids at all. */
const isEmpty = () => list?.asked === question() && !list.ids.length && !list.lacks && !query && !kind;

function headline() {
    if (!list) return "Ids";
    const { ids, next, matches } = list;
    const what = kind ? `${typeName(kind)} id` : "id";
    const count = next ? `More than ${number(matches)} ${what}s` : ids.length || query ? many(matches, what) : `No ${what}s yet`;
    if (list.asked !== question()) return "Searching …";
    if (query) return `${count} with “${query}”`;
    const lately = ids.filter(({ last_ms: last }) => last && now() - last < 60_000).length;
    return !ids.length || next || ids.length < matches ? count : `${count}, ${lately === ids.length ? "all" : number(lately)} active in the last minute`;
}

const search = (page) => h("div.find", { key: `find ${cleared}`, role: "search" },
    h("input", {
        id: "find", type: "search", placeholder: "Find id or value", "aria-label": "Find id or value",
        value: query, autocomplete: "off", spellcheck: "false",
        oninput: (event) => {
            query = event.target.value;
            [rows, after] = [ROWS, null];
            page.ask();
        },
    }),
    h("select", { "aria-label": "Function", value: kind ?? "", onchange: (event) => { location.hash = way("ids", event.target.value); } },
        h("option", { value: "" }, "All functions"),
        [...new Set([...(list?.types ?? []), kind])].filter(Boolean).map((type) => h("option", { value: type }, typeName(type)))));

function found(page) {
    const { ids, next, matches, classes } = list;
    const type = page.id == null ? tableType() : null;
    const more = () => {
        rows = Math.min(ROWS_MAX, rows * 3);
        page.ask();
    };
    return [
        type && ids.length > 0 ? table.show(type, classes[type], ids, page) : h("ul.ids", ids.map((entry) => row(entry, classes[entry.type], page))),
        !ids.length && next && [
            h("p.soft", "No match yet. Only some of the ids have been searched."),
            h("button.plain.small", { onclick: () => { after = next; page.ask(); } }, "Continue searching"),
        ],
        !ids.length && !next && h("p.soft", after ? "No match in the remaining ids." : "No id or state matches."),
        ids.length > 0 && (next || ids.length < matches) && h("p.small.soft.end",
            `Only ${many(ids.length, "id is", "ids are")} shown. `,
            next && `Only ${number(matches)} were sorted, so other ids may belong between them. `,
            rows < ROWS_MAX
                ? h("button.plain", { onclick: more }, "Show more")
                : "Search for a part of an id or a value to find the others."),
    ];
}

const row = ({ type, id, last_ms: last, trouble, states }, ofClass, page) => h("li", { key: `${type}/${id}` },
    h("a", { href: way("ids", type, id), "aria-current": page.id === id && page.type === type && "true" },
        h("span.id", h("strong", h("bdi", id)), " ", h("span.soft", typeName(type))),
        h("span.pairs", (ofClass ? table.fieldsOf(ofClass, states).filter(({ value }) => value) : states).map(summary)),
        h("span.when.small" + (trouble ? ".need" : ".soft"), trouble || (last ? ago(last) : ""))));

/** Summarises a state: an object by its fields, a table by its number of entries. */
const summary = ({ name, label = name, value, entries }) => {
    if (entries != null) return h("span", h("i", label), many(entries, "entry", "entries"));
    return value?.json && typeof value.json === "object" ? pairs(value, PARTS_MAX) : h("span", h("i", label), pairs(value));
};
