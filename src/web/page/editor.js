// Edits one state of an id, and undoes the edit. A state is known by its path in the API. A value is its text
// here, or null for `None`.

import { OBJECT_MS_MAX, change, explain, get, pathOf } from "./api.js";
import * as lastChange from "./changes.js";
import { find, h, onEscape, singleClick } from "./dom.js";
import { choiceOf, inFull, plainOf } from "./values.js";
import { say } from "./words.js";

/** Selects the control of the editor. The form of a test message has such controls too. */
const CONTROL = ".state :is(textarea, select)";
const BOOL_TYPE = "io.statefun.types/bool";
/** The choices of a bool that no class declares. */
const BOOLS = [{ label: "no", value: false, text: "false" }, { label: "yes", value: true, text: "true" }];
const TEXT_SHOWN_MAX = 400;
/** A correction that takes longer than this waits behind other messages. */
const QUICK_MS = 500;

/**
 * The open editor: `{ path, state, was, wrong, isSaving, waits, overwrites, choices, chosen }`. `was` is the value
 * with which it opened, `wrong` an error message, and `chosen` an index into `choices`, if the state has any.
 * `overwrites` is set once the user has been told that the value changes meanwhile.
 */
let editing = null;
/** The result of the last edit: `{ path, said, before, undo }`. Calling `undo` reverts it. */
let outcome = null;

export const isOpen = (path) => editing?.path === path;

export const button = (path, state, page) => h("button.plain.small",
    { "aria-label": `Edit ${state.label ?? state.name}`, "data-path": path, onclick: () => open(path, state, page) }, "Edit");

/** Tells the result of the last edit, if that was of this state. */
export const note = (path) => outcome?.path === path && h("small", { role: "status" }, outcome.said, " ",
    outcome.undo && [h("code", short(outcome.before)), " ", h("button.plain", { onclick: singleClick(outcome.undo) }, "Undo")]);

export const explainChange = (error) => explain(error) + (error.status ? "" : " The change will not be applied twice.");

/** Fetches the value again, because the shown one may be shortened or outdated. */
async function open(path, state, page) {
    try {
        const { value } = state.isDefault ? state : await get(path);
        const choices = state.choices ?? (value?.type === BOOL_TYPE ? BOOLS : null);
        const chosen = choices?.indexOf(choiceOf(choices, plainOf(value)));
        if (value && value.text == null) outcome = { path, said: "This value cannot be edited here, because it is binary data of an unknown type." };
        else editing = { path, state, was: value?.text ?? null, wrong: "", choices, chosen };
    } catch (error) {
        outcome = { path, said: explainChange(error) };
    }
    redraw(path, page);
}

/** `current` is the value in the last answer of the node. */
export function show(label, current, page) {
    const { path, state, was, wrong, choices } = editing;
    const close = async () => {
        // The correction's own answer says whether it was withdrawn in time.
        if (editing.isSaving) await change("DELETE", `corrections/${pathOf(page.type, page.id)}`).catch(() => null);
        editing = null;
        redraw(path, page);
    };
    const onsubmit = (event) => {
        event.preventDefault();
        submit(choices ? choices[editing.chosen].text : find(CONTROL).value, page);
    };
    const control = { "aria-label": `New value of ${label}`, "aria-describedby": "wrong" };
    return h("div.state", { key: `${path} edited` },
        h("span.soft", label),
        h("span.small.soft", "current value: ", h("code", short(current && inFull(current)))),
        h("form", { onsubmit, onkeydown: onEscape(close) },
            choices
                ? choiceField(control)
                : h("textarea", { ...control, rows: was?.length >= 60 ? 6 : 2, value: was ?? "", spellcheck: "false", onkeydown: saveOnEnter }),
            h("p.small.need", { id: "wrong", role: "alert" }, say(wrong)),
            h("p.small", { role: "status" }, editing.waits && "The correction waits behind other messages, for 20 seconds at most. Cancel withdraws it."),
            h("div.row",
                h("button.main", { onclick: singleClick() }, "Save"),
                state.allows_none && !choices && h("button", { type: "button", onclick: singleClick(() => submit(null, page)) }, "Set to None"),
                h("button", { type: "button", onclick: close }, "Cancel"),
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

async function submit(text, page) {
    const edit = editing;
    if (edit.isSaving) return;
    edit.isSaving = true;
    edit.wrong = "";
    const showWait = setTimeout(() => {
        edit.waits = true;
        page.draw();
    }, QUICK_MS);
    try {
        await save(edit, text, edit.overwrites ? undefined : edit.was, page);
        if (editing === edit) editing = null;
    } catch (error) {
        edit.wrong = explainChange(error);
        if (editing !== edit) outcome = { path: edit.path, said: edit.wrong };
        if (error.status === 409) {
            await page.ask();
            edit.overwrites = true;
            edit.wrong = "The value changed while you were editing. Check the current value above, then save again to overwrite it.";
        }
    }
    clearTimeout(showWait);
    edit.waits = false;
    edit.isSaving = false;
    redraw(edit.path, page);
}

/** A refused undo can be tried again. If the value has changed since the edit, that overwrites it. */
async function undo(edit, before, expected, page) {
    try {
        await save(edit, before, expected, page);
    } catch (error) {
        const hasChanged = error.status === 409;
        const reason = hasChanged ? "The value has changed since. Undo again to overwrite it" : explainChange(error).replace(/\.$/, "");
        outcome = { path: edit.path, said: `${reason}. Before:`, before, undo: () => undo(edit, before, hasChanged ? undefined : expected, page) };
    }
    redraw(edit.path, page);
}

/** Sets the state, unless it no longer has the value `expected`. Without that, it overwrites any value. */
async function save(edit, text, expected, page) {
    const { path, state } = edit;
    const { was, now } = await change("PUT", path, { text, was: expected }, OBJECT_MS_MAX);
    // The answer lacks `was` if the node does not know the earlier value. A binary value has no text.
    const before = was === null ? null : was?.text;
    const canUndo = before === null ? state.allows_none : before !== undefined;
    const undoEdit = () => undo(edit, before, now?.text ?? null, page);
    outcome = canUndo ? { path, said: "Changed. Before:", before, undo: undoEdit } : { path, said: "Changed." };
    lastChange.close();
    await page.ask();
}

/** Moves the focus to the editor, or else to the button that opens it. */
function redraw(path, page) {
    page.draw();
    find(isOpen(path) ? CONTROL : `[data-path="${CSS.escape(path)}"]`)?.focus();
}

function short(text) {
    if (text == null) return "None";
    return text.length <= TEXT_SHOWN_MAX ? text : `${text.slice(0, TEXT_SHOWN_MAX)}…`;
}
