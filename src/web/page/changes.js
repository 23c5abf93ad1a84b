// The last recorded change of one state, with its cause. The node may read its whole journal for this, so the
// page asks only after a click.

import { get, pathOf } from "./api.js";
import { causeRow, changedParts, changeRow } from "./calls.js";
import { h } from "./dom.js";
import { explain, SEARCH_MS_MAX } from "./search.js";
import { inState, labelled } from "./values.js";
import { ago, exactly, saySentence } from "./words.js";

/** The most changed parts of a structure that are shown. */
const PARTS_MAX = 12;

/** The open answer, or null: `{ path, name, running, answer, error }`. */
let opened = null;

const pathFor = ({ type, id }) => `why/${pathOf(type, id)}`;
const isOpen = (name, page) => opened?.name === name && opened.path === pathFor(page);

/** Closes the answer, which would be outdated when the user returns to it. */
export function close() {
    opened?.running.abort();
    opened = null;
}

async function toggle(name, page) {
    const wasOpen = isOpen(name, page);
    close();
    if (!wasOpen) {
        const asked = { path: pathFor(page), name, running: new AbortController() };
        opened = asked;
        page.draw();
        try {
            asked.answer = await get(asked.path, { last_change: name }, asked.running.signal, SEARCH_MS_MAX);
        } catch (error) {
            asked.error = explain(error);
        }
    }
    page.draw();
}

/** A field's name, as a button that opens its last change. */
export const button = ({ name, label = name }, page) => h("button.plain.field", {
    title: "When did it change, and why?",
    "aria-expanded": String(isOpen(name, page)),
    onclick: () => toggle(name, page),
}, label);

/** The answer for a field, if it is open. */
export function show({ name, label = name, choices }, page) {
    if (!isOpen(name, page)) return null;
    const { answer, error } = opened;
    return h("div.history", { role: "status" }, answer ? told({ label, choices }, answer) : error ?? "Searching …");
}

function told(field, { calls: [call], gaps, expired: [expiry], since_ms: since }) {
    const gap = gaps.find(({ is_clock_step: isClockStep }) => !isClockStep);
    return [
        expiry && h("p", `It expired at ${exactly(expiry.at_ms)}. It was ${inState(expiry.was)}.`),
        call
            ? changeOf(field, call)
            : h("p", since == null ? "This board has no journal." : `No change of ${field.label} is recorded since ${exactly(since)}.`),
        gap && h("p.need", `It may have changed in a gap of the journal, from ${exactly(gap.from_ms)} to ${exactly(gap.to_ms)}: `, saySentence(gap.cause)),
    ];
}

function changeOf({ label, choices }, call) {
    const named = (value) => value && labelled(value, choices);
    const changes = call.changes.filter((change) => change.name === opened.name && !change.is_unchanged)
        .map(({ key, was, now }) => ({ name: label, key, was: named(was), now: named(now) }));
    return [
        h("p", h("strong", `Last changed at ${exactly(call.at_ms)}`), `, ${ago(call.at_ms)}`),
        changes.length
            ? changedParts(changes).slice(0, PARTS_MAX).map(changeRow)
            : h("p.soft", "The call wrote too many states to show this one."),
        h("div.causes.small", h("span.soft", "Caused by"), h("ol", [call, ...call.causes].map(causeRow))),
    ];
}
