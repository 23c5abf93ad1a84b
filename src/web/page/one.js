// The details of one id: its editable state, its timers, its waiting messages and its last calls.

import { change, explain, get, pathOf } from "./api.js";
import * as calls from "./calls.js";
import { find, h } from "./dom.js";
import * as lastChange from "./changes.js";
import { testMessage } from "./send.js";
import { fieldsOf } from "./table.js";
import { choiceOf, inFull, inWords, labelled, pairs, plainOf } from "./values.js";
import { ago, asDeadLetters, asSentence, clock, lacking, many, nounOf, number, prefixOf, quoted, senderOf, until, way, withData } from "./words.js";

/** Entries of a table that are shown before the user expands it. */
const ENTRIES_MAX = 20;
const PARTS_MAX = 40;
/** A class notes in such a state what it has published. */
const PUBLISHED = "_published_";
/** Selects the control of the editor. The form of a test message has such controls too. */
const EDITOR = ".state :is(textarea, select)";
const BOOL_TYPE = "io.statefun.types/bool";
/** The choices of a bool that no class declares. */
const BOOLS = [{ label: "no", value: false, text: "false" }, { label: "yes", value: true, text: "true" }];

/** The board's last answer, with the id's path. */
let known = null;
/** The tables of which all entries are shown, by their paths. */
const unfolded = new Set();
/**
 * The open editor: `{ path, was, wrong, isSaving, choices, chosen }`. `was` is the stored text, `wrong` an
 * error message, and `chosen` an index into `choices`, if the state has any.
 */
let editing = null;
/** The result of the last edit: `{ path, said, before, undo }`. Calling `undo` reverts it. */
let outcome = null;
/** The path of the id whose removal waits for the user's confirmation. */
let removing = null;

export async function ask(page, signal) {
    if (page.id == null) return;
    const path = `state/${pathOf(page.type, page.id)}`;
    known = { ...await get(path, null, signal), path };
    page.draw();
    await calls.ask(page, known.last_ms, signal);
}

/** `ofClass` describes the class of the id's function type, if it has one. `listed` is the list's type. */
export function show(page, ofClass, listed) {
    const title = h("div.head",
        h("h2", h("span.soft", prefixOf(page)), h("bdi", page.id)), h("a.small", { href: way("ids", listed) }, `All ${nounOf(listed)}s`));
    if (known?.path !== `state/${pathOf(page.type, page.id)}`) return h("div.one", { key: "asked" }, title);
    const { states, timers, waiting, last_ms: last, trouble, waiting_count: count } = known;
    const fields = ofClass && states.length ? fieldsOf(ofClass, states) : [];
    const others = states.filter(({ name }) => !fields.some((field) => field.name === name) && !(ofClass && name.startsWith(PUBLISHED)));
    return h("div.one", { key: known.path }, title,
        h("p.soft", trouble && h("span.need", asSentence(asDeadLetters(trouble)), " "), last && `Last message ${ago(last)}. `,
            h("a", { href: way("why", page.type, page.id) }, "Why did it do that?")),
        testMessage(page),
        outcome?.path === known.path && h("p.said", { role: "status" }, outcome.said),
        h("h3", "State", states.length > 0 && ". Click a name to see its last change."),
        states.length ? [...fields, ...others].map((state) => stateRow(state, page)) : h("p.state", "None"),
        h("h3", "Timers"),
        lacking(known.lacks),
        timers.map((timer) => timerRow(timer, page)),
        known.timers_next ? moreTimers(page) : !timers.length && h("p.state", "None"),
        h("h3", "Waiting messages"),
        waiting.length ? waiting.map(waitingRow) : h("p.state", "None"),
        waiting.length < count && h("p.state.soft", `and ${many(count - waiting.length, "more", "more")}`),
        calls.show(page, ofClass),
        page.mayChange && states.length + timers.length > 0 && removal(ofClass, page));
}

function timerRow({ due_ms: due, value, from, key }, page) {
    const cancel = () => act(page, async () => {
        const { count } = await change("POST", "timers/cancel", { from, key });
        return count ? `Cancelled: ${inWords(value)}.` : "The timer already fired or was replaced.";
    });
    return h("div.state.timer", { key }, h("span", clock(due)), h("span", inWords(value), " ", h("small.soft", until(due))),
        page.mayChange && h("button.plain.small", { "aria-label": `Cancel ${inWords(value)}`, onclick: cancel }, "Cancel"));
}

const moreTimers = (page) => h("p.state.soft", `This ${nounOf(page.type)} may have later timers. To list them, run `,
    h("code", withData(`fogfun timers ${page.type} ${quoted(page.id)}`, page)), ".");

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
            topics.length > 0 && ` This also clears ${topics.join(", ")}.`),
        h("div.row", h("button.main.drop", { onclick: remove }, "Remove"), h("button", { onclick: confirm(null) }, "Keep")));
}

/** Makes a change to the whole id, and shows the sentence that `action` returns, or its error. */
async function act(page, action) {
    const { path } = known;
    outcome = { path, said: await action().catch(told) };
    await page.ask();
    find(".one .said")?.scrollIntoView({ block: "nearest" });
}

const waitingRow = ({ from, value }) => h("p.state", h("code", inFull(value)), " ", h("small.soft", senderOf(from)));

function stateRow(state, page) {
    const { name, label = name, value, unit, expires_ms: expires, entries } = state;
    const path = `${known.path}/${encodeURIComponent(name)}`;
    if (editing?.path === path) return editor(label, page);
    const note = outcome?.path === path && h("small", { role: "status" }, outcome.said, " ",
        outcome.undo && [h("code", short(outcome.before)), " ", h("button.plain", { onclick: outcome.undo }, "Undo")]);
    return h("div.state", { key: path },
        h("span.soft", lastChange.button(state, page)),
        h("div.pairs",
            entries ? tableOf(state, path, page) : pairs(labelled(value, state.choices), PARTS_MAX),
            unit && value && value.text !== "null" && h("span.unit.soft", unit),
            expires && h("small.soft", `expires ${until(expires)}, at ${clock(expires)}`),
            note),
        !entries && page.mayChange && h("button.plain.small",
            { "aria-label": `Edit ${label}`, "data-path": path, onclick: () => edit(path, state, page) }, "Edit"),
        lastChange.show(state, page));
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
        h("ul.entries", rows.map(({ key, value }) => h("li", key && h("i", inWords(key)), pairs(value)))),
        !isShort && h("button.plain.small", { onclick: unfold }, `Show ${isAll ? "all" : "the first"} ${number(entries.length)}`),
        isShort && !isAll && h("small.soft", "There are more entries than this page can show."),
    ];
}

/** Opens the editor. Fetches the value again, because the shown one may be shortened or outdated. */
async function edit(path, state, page) {
    try {
        const { value } = state.isDefault ? state : await get(path);
        const choices = state.choices ?? (value?.type === BOOL_TYPE ? BOOLS : null);
        const chosen = choices?.indexOf(choiceOf(choices, plainOf(value)));
        if (value && value.text == null) outcome = { path, said: "This value cannot be edited here, because it is binary data of an unknown type." };
        else editing = { path, was: value?.text ?? null, wrong: "", choices, chosen };
    } catch (error) {
        outcome = { path, said: told(error) };
    }
    page.draw();
    find(EDITOR)?.focus();
}

const told = (error) => explain(error) + (error.status ? "" : " The change will not be applied twice.");

const short = (text) => (text.length <= 400 ? text : `${text.slice(0, 400)}…`);

function editor(name, page) {
    const { path, was, wrong, choices } = editing;
    const close = () => {
        editing = null;
        page.draw();
        find(`[data-path="${CSS.escape(path)}"]`)?.focus();
    };
    const submit = async (event) => {
        event.preventDefault();
        const open = editing;
        if (open.isSaving) return;
        open.isSaving = true;
        await save(path, choices ? choices[open.chosen].text : find(EDITOR).value, was, page);
        open.isSaving = false;
    };
    const control = { "aria-label": `New value of ${name}`, "aria-describedby": "wrong" };
    return h("div.state", { key: `${path} edited` },
        h("span.soft", name),
        h("span.small.soft", "current value: ", h("code", short(was ?? "nothing"))),
        h("form", { onsubmit: submit },
            choices
                ? choiceField(control)
                : h("textarea", { ...control, rows: was?.length >= 60 ? 6 : 2, value: was ?? "", spellcheck: "false", onkeydown: saveOnEnter }),
            h("p.small.need", { id: "wrong", role: "alert" }, wrong),
            h("div.row", h("button.main", "Save"), h("button", { type: "button", onclick: close }, "Cancel"),
                h("small.soft", "The next message sees the new value.", !choices && " Shift+Enter starts a new line."))));
}

/** Nothing is selected if the stored value is none of the choices. The form then waits for a choice. */
function choiceField(control) {
    const onchange = (event) => { editing.chosen = event.target.selectedIndex; };
    return h("div.fields", h("select", { ...control, required: true, value: editing.chosen, onchange },
        editing.choices.map(({ label }, i) => h("option", { value: i }, label))));
}

/** Enter saves a text of one line. In a longer text, it starts a new line. */
function saveOnEnter(event) {
    const { key, shiftKey, isComposing, repeat, target } = event;
    if (key !== "Enter" || shiftKey || isComposing || target.value.includes("\n")) return;
    event.preventDefault();
    // The key may still be down from opening the editor.
    if (!repeat) target.form.requestSubmit();
}

async function save(path, text, was, page) {
    try {
        const { now, warning } = await change("PUT", path, { text, was });
        const undo = was != null && (() => save(path, was, now?.text, page));
        const said = warning ? `Changed, but ${warning}.` : "Changed.";
        outcome = { path, said: undo ? `${said} Before:` : said, before: was, undo };
        editing = null;
        lastChange.close();
        await page.ask();
    } catch (error) {
        const now = error.status === 409 ? error.answer.now?.text : null;
        if (!editing) outcome = { path, said: told(error) };
        else if (now != null) editing = { ...editing, isSaving: false, was: now, wrong: "The value changed while you were editing. Check the current value above, then save again to overwrite it." };
        else editing.wrong = told(error);
    }
    page.draw();
    find(editing ? EDITOR : `[data-path="${CSS.escape(path)}"]`)?.focus();
}
