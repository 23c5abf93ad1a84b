// The objects of one function type as a table, with a column for each field. The node sorts the rows.

import { h } from "./dom.js";
import { inWords } from "./values.js";
import { ago, many, typeName, way } from "./words.js";

const BY_ID = { name: "id", label: "Id" };
/** A function without a class may give each id other states. */
const COLUMNS_MAX = 12;

let sorted = { type: null, name: BY_ID.name, isDescending: false };

const sortedOf = (type) => (sorted.type === type ? sorted : { type: null, name: BY_ID.name, isDescending: false });

/** Returns the API's parameters for the order of a table, and its type if the user has chosen that order. */
export function sortingOf(type) {
    const { name, isDescending, type: chosen } = sortedOf(type);
    return { type: chosen, query: { sort: name, descending: isDescending ? 1 : null } };
}

/** Returns a state for each field of a class. A field that is not stored has its default, or no value. */
export const fieldsOf = ({ fields }, states) => fields.map((field) => ({
    name: field.state,
    label: field.name,
    ...states.find(({ name }) => name === field.state) ?? { value: field.default, isDefault: true },
}));

/** `ofClass` describes the class of the function type, if it has one. */
export function show(type, ofClass, ids, page) {
    const names = [...new Set(ids.flatMap(({ states }) => states.map(({ name }) => name)))].sort();
    const columns = ofClass ? fieldsOf(ofClass, []) : names.slice(0, COLUMNS_MAX).map((name) => ({ name, label: name }));
    return h("div.wide", { key: "table" },
        h("table.ids.objects",
            h("thead", h("tr", [BY_ID, ...columns].map((column) => head(type, column, page)), h("th", "Last call"))),
            h("tbody", ids.map((entry) => row(entry, columns)))));
}

function head(type, { name, label }, page) {
    const before = sortedOf(type);
    const sort = () => {
        sorted = { type, name, isDescending: before.name === name && !before.isDescending };
        page.ask();
    };
    const direction = before.isDescending ? "descending" : "ascending";
    return h("th", { "aria-sort": before.name === name && direction }, h("button.plain", { onclick: sort }, label));
}

function row({ type, id, last_ms: last, trouble, states }, columns) {
    const link = h("a", { href: way("ids", type, id), "aria-label": `${id} ${typeName(type)}` }, h("strong", h("bdi", id)));
    return h("tr", { key: id },
        h("td", link),
        columns.map((column) => h("td", cell(states.find(({ name }) => name === column.name) ?? column))),
        h(trouble ? "td.small.need" : "td.small.soft", trouble || (last ? ago(last) : "")));
}

function cell({ value, entries }) {
    if (entries != null) return many(entries, "entry", "entries");
    return value && h("bdi", inWords(value));
}
