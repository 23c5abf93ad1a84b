// The details of one id: its state, its timers, its waiting messages and its last calls.

import { change, get, pathOf } from "./api.js";
import * as calls from "./calls.js";
import { find, h, singleClick } from "./dom.js";
import * as editor from "./editor.js";
import * as lastChange from "./changes.js";
import { testMessage } from "./send.js";
import { fieldsOf } from "./table.js";
import { exactPairs, inWords, labelled, readable } from "./values.js";
import { ago, asSentence, clock, exactly, lacking, lastArgument, many, nounOf, number, prefixOf, senderOf, until, way, withData } from "./words.js";

/** Entries of a table that are shown before the user expands it. */
const ENTRIES_MAX = 20;
const PARTS_MAX = 40;
/** A class notes in such a state what it has published. */
const PUBLISHED = "_published_";
const ENDED = "_ended";

/** The board's last answer, with the id's path. */
let known = null;
/** The tables and lists of which all entries are shown, by their paths. */
const unfolded = new Set();
/** The result of the last change to a whole id: `{ path, said }`. */
let outcome = null;
/** The path of the id whose removal waits for the user's confirmation. */
let removing = null;

export async function ask(page, signal) {
    if (page.id == null) return;
    const path = `state/${pathOf(page.type, page.id)}`;
    const answer = await get(path, null, signal);
    for (const { name, items } of answer.states) {
        const statePath = `${path}/${encodeURIComponent(name)}`;
        if (items && unfolded.has(statePath)) items.last = (await get(statePath, null, signal)).value.json.map(itemOf).reverse();
    }
    known = { ...answer, path };
    page.draw();
    await calls.ask(page, known.last_ms, signal);
}

const itemOf = (json) => ({ json, text: JSON.stringify(json) });

/** `ofClass` describes the class of the id's function type, if it has one. `listed` is the list's type. */
export function show(page, ofClass, listed) {
    const title = h("div.head",
        h("h2", h("span.soft", prefixOf(page)), h("bdi", page.id)), h("a.small", { href: way("ids", listed) }, `All ${nounOf(listed)}s`));
    if (known?.path !== `state/${pathOf(page.type, page.id)}`) return h("div.one", { key: "asked" }, title);
    const { timers, waiting, last_ms: last, trouble, waiting_count: count } = known;
    const states = known.states.filter(({ ended }) => !ended?.length);
    const ended = known.states.flatMap((state) => state.ended ?? []);
    const fields = ofClass && states.length ? fieldsOf(ofClass, states) : [];
    const others = states.filter(({ name }) => !fields.some((field) => field.name === name) && !(ofClass && name.startsWith(PUBLISHED)));
    return h("div.one", { key: known.path }, title,
        h("p.soft", trouble && h("span.need", asSentence(trouble), " "), last && `Last message ${ago(last)}. `,
            h("a", { href: way("why", page.type, page.id) }, "Why did it do that?")),
        testMessage(page),
        outcome?.path === known.path && h("p.said", { role: "status" }, outcome.said),
        h("h3", "State", states.length > 0 && ". Click a name to see its last change."),
        states.length ? [...fields, ...others].map((state) => stateRow(state, page)) : h("p.state", "None"),
        ended.map((object) => endedObject(object, ofClass)),
        h("h3", "Timers"),
        lacking(known.lacks),
        timers.map((timer) => timerRow(timer, page)),
        known.timers_next ? moreTimers(page) : !timers.length && h("p.state", "None"),
        h("h3", "Waiting messages"),
        waiting.length ? waiting.map(waitingRow) : h("p.state", "None"),
        waiting.length < count && h("p.state.soft", `and ${many(count - waiting.length, "more", "more")}`),
        calls.show(page),
        page.mayChange && states.length + timers.length > 0 && removal(ofClass, page));
}

const endedObject = ({ at_ms: at, waits_for: step, states }, ofClass) => [
    h("h3", `Ended at ${exactly(at)}`),
    h("p.state", readable(step)),
    (ofClass ? fieldsOf(ofClass, states) : states).map(({ name, label = name, value, choices }) =>
        h("div.state", h("span.soft", label), h("div.pairs", exactPairs(labelled(value, choices), PARTS_MAX)))),
];

function timerRow({ due_ms: due, value, from, key }, page) {
    const cancel = () => act(page, async () => {
        const { count } = await change("POST", "timers/cancel", { from, key });
        return count ? `Cancelled: ${inWords(value)}.` : "The timer already fired or was replaced.";
    });
    return h("div.state.timer", { key }, h("span", clock(due)), h("span", inWords(value), " ", h("small.soft", until(due))),
        page.mayChange && h("button.plain.small", { "aria-label": `Cancel ${inWords(value)}`, onclick: singleClick(cancel) }, "Cancel"));
}

const moreTimers = (page) => h("p.state.soft", `This ${nounOf(page.type)} may have later timers. To list them, run `,
    h("code", withData(`fogfun timers ${page.type} ${lastArgument(page.id)}`, page)), ".");

function removal(ofClass, page) {
    const { path, id } = known;
    const confirm = (asked) => () => {
        removing = asked;
        page.draw();
        find(".removal button:last-child")?.focus();
    };
    if (removing !== path) return h("p.removal", { key: "remove" }, h("button.small", { onclick: confirm(path) }, "Remove…"));
    const remove = () => act(page, async () => {
        removing = null;
        const { warning } = await change("DELETE", path);
        return warning ? `Removed, but ${warning}.` : "Removed. A new record creates a new object.";
    });
    const topics = (ofClass?.topics ?? []).map((topic) => topic.split("{id}").join(id));
    return h("div.removal", { key: "confirm" },
        h("p", "Remove ", h("bdi", id), " permanently, with its state and its own timers?",
            topics.length > 0 && ` This also clears ${topics.join(", ")}.`,
            known.states.some(({ name }) => name === ENDED) && " Its ended objects stay, and still finish."),
        h("div.row", h("button.main.drop", { onclick: singleClick(remove) }, "Remove"), h("button", { onclick: confirm(null) }, "Keep")));
}

/** Makes a change to the whole id, and shows the sentence that `action` returns, or its error. */
async function act(page, action) {
    const { path } = known;
    outcome = { path, said: await action().catch(editor.explainChange) };
    await page.ask();
    find(".one .said")?.scrollIntoView({ block: "nearest" });
}

const waitingRow = ({ from, value }) => h("p.state", h("code", readable(value)), " ", h("small.soft", senderOf(from)));

function stateRow(state, page) {
    const { name, label = name, value, unit, expires_ms: expires, entries, items } = state;
    const path = `${known.path}/${encodeURIComponent(name)}`;
    if (editor.isOpen(path)) return editor.show(label, value, page);
    return h("div.state", { key: path },
        h("span.soft", lastChange.button(state, page)),
        h("div.pairs",
            entries ? tableOf(state, path, page) : items ? listOf(state, path, page) : exactPairs(labelled(value, state.choices), PARTS_MAX),
            unit && value && value.text !== "null" && h("span.unit.soft", unit),
            expires && h("small.soft", `expires ${until(expires)}, at ${clock(expires)}`),
            editor.note(path)),
        !entries && page.mayChange && editor.button(path, state, page),
        lastChange.show(state, page));
}

/** Shows the last item first. A `NamedTuple` is stored without its `names`. */
function listOf({ items: { count, last }, item_names: names }, path, page) {
    const named = (item) => (names && Array.isArray(item.json) ? itemOf(Object.fromEntries(item.json.map((part, i) => [names[i] ?? i, part]))) : item);
    const toggle = () => {
        if (!unfolded.delete(path)) unfolded.add(path);
        page.ask();
    };
    return [
        h("small.soft", `${many(count, "item")}, the last one first`),
        h("ul.entries", last.map((item) => h("li", exactPairs(named(item))))),
        (last.length < count || unfolded.has(path))
            && h("button.plain.small", { key: "all", onclick: toggle }, unfolded.has(path) ? "Show fewer" : `Show all ${number(count)}`),
    ];
}

function tableOf({ entries, is_all: isAll }, path, page) {
    const isShort = entries.length <= ENTRIES_MAX || unfolded.has(path);
    const unfold = () => {
        unfolded.add(path);
        page.draw();
    };
    const rows = isShort ? entries : entries.slice(0, ENTRIES_MAX);
    return [
        !entries.length && h("span.soft", "no entries"),
        h("ul.entries", rows.map(({ key, value }) => h("li", key && h("i", inWords(key)), exactPairs(value)))),
        !isShort && h("button.plain.small", { onclick: unfold }, `Show ${isAll ? "all" : "the first"} ${number(entries.length)}`),
        isShort && !isAll && h("small.soft", "There are more entries than this page can show."),
    ];
}
