// The objects of one function type as a table, with a column for each field. The node writes the cells, and
// searches and sorts the rows.

import { h } from "./dom.js";
import { inLocalTime, labelled } from "./values.js";
import { ago, prefixOf, way } from "./words.js";

/** The order of a table until the user chooses another. `name` is that of a state, or `id`. */
export const BY_ID = { name: "id", isDescending: false };
/** A function without a class may give each id other states. */
const COLUMNS_MAX = 12;
/** The kinds of fields that hold numbers. A `timedelta` is stored as its seconds. */
const NUMBER_KINDS = ["int", "float", "Decimal", "timedelta"];
/** A longer cell has a tooltip, because its column may hide its end. */
const LETTERS_SHORT = 24;

/** Returns a state for each field of a class. A field that is not stored has its default, or no value. */
export const fieldsOf = ({ fields }, states) => fields.map((field) => ({
    ...field,
    name: field.state,
    label: field.name,
    isNumber: NUMBER_KINDS.includes(field.kind),
    ...states.find(({ name }) => name === field.state) ?? { value: field.default, cell: field.default_cell, isDefault: true },
}));

/** The text of a cell with its unit. */
export const cellOf = ({ cell, value, choices, unit }) => cell && [h("bdi", choices && labelled(value, choices).call || inLocalTime(value) || cell), unit && [" ", h("span.soft", unit)]];

/** `ofClass` describes the class of the function type, if it has one. `sort` is called with a new order. */
export function show(ofClass, ids, order, sort) {
    const columns = ofClass ? fieldsOf(ofClass, []) : columnsOf(ids);
    const heads = [{ name: BY_ID.name, label: "Id" }, ...columns].map((column) => sortingHead(column, order, sort));
    return h("table.ids.objects",
        h("thead", h("tr", heads, h("th", "Last call"))),
        h("tbody", ids.map((entry) => row(entry, columns))));
}

/** Makes the columns of a function without a class from the states of its listed ids. */
function columnsOf(ids) {
    const states = ids.flatMap((entry) => entry.states);
    const names = [...new Set(states.map(({ name }) => name))].sort();
    const isNumber = (name) => states.every((state) => state.name !== name || typeof state.value.json === "number");
    return names.slice(0, COLUMNS_MAX).map((name) => ({ name, isNumber: isNumber(name) }));
}

export function sortingHead({ name, label = name, isNumber }, order, sort) {
    const isSorted = order.name === name;
    const onclick = () => sort({ name, isDescending: isSorted && !order.isDescending });
    const direction = order.isDescending ? "descending" : "ascending";
    return h(isNumber ? "th.number" : "th", { "aria-sort": isSorted && direction }, h("button.plain", { onclick }, label));
}

function row(entry, columns) {
    const { type, id, states } = entry;
    const link = h("a", { href: way("ids", type, id), "aria-label": prefixOf({ type, id }) + id }, h("strong", h("bdi", id)));
    return h("tr", { key: id },
        h("td", link),
        columns.map((column) => td({ ...column, ...states.find(({ name }) => name === column.name) })),
        lastCall("td", entry));
}

export const lastCall = (tag, { trouble, ended, last_ms: last }) =>
    h(`${tag}.small.${trouble ? "need" : "soft"}`, trouble || (ended ? `ended: ${ended}` : last && ago(last)));

const td = (state) => h(state.isNumber ? "td.number" : "td", { title: state.cell?.length > LETTERS_SHORT && state.cell }, cellOf(state));
