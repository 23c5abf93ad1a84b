// The last recorded change of one state, with its cause. The node may read its whole journal for this, so the
// page asks only after a click or a new change.

import { explain, get, pathOf } from "./api.js";
import { causeList, changeRow, line } from "./calls.js";
import { h } from "./dom.js";
import { COMMIT_MS_MAX, SEARCH_MS_MAX } from "./search.js";
import { ago, exactly, now, saySentence, unrecorded } from "./words.js";

/** The most changed parts of a structure that are shown. */
const PARTS_MAX = 12;

/** The open answer, or null: `{ path, name, running, askedMs, answer, error }`. */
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
        opened = { path: pathFor(page), name, running: new AbortController(), askedMs: now() };
        page.draw();
        await load(opened);
    }
    page.draw();
}

const search = ({ path, name, running }, since) => get(path, { last_change: name, since }, running.signal, SEARCH_MS_MAX);

async function load(asked) {
    try {
        asked.answer = await search(asked);
    } catch (error) {
        asked.answer = null;
        asked.error = explain(error);
    }
}

const newestMs = ({ calls, gaps, expired }) => Math.max(calls[0]?.at_ms ?? 0, gaps[0]?.to_ms ?? 0, expired[0]?.at_ms ?? 0);

/** Loads the open answer again if the end of the journal has a newer one. */
export async function ask() {
    const asked = opened;
    if (!asked?.answer) return;
    const beginMs = now();
    if (newestMs(await search(asked, asked.askedMs - COMMIT_MS_MAX)) > newestMs(asked.answer)) await load(asked);
    asked.askedMs = beginMs;
}

/** A field's name, as a button that opens its last change. */
export const button = ({ name, label = name }, page) => h("button.plain.field", {
    title: "When did it change, and why?",
    "aria-expanded": String(isOpen(name, page)),
    onclick: () => toggle(name, page),
}, label);

/** The answer for a field, if it is open. */
export function show(field, page) {
    if (!isOpen(field.name, page)) return null;
    const { answer, error } = opened;
    return h("div.history", { role: "status" }, answer ? told(field, answer, page) : error ?? "Searching …");
}

function told(field, { calls: [call], gaps, expired: [expiry], since_ms: since }, page) {
    const gap = gaps.find(({ is_clock_step: isClockStep }) => !isClockStep);
    return [
        expiry && h("p", `${exactly(expiry.at_ms)}: `, line(expiry.line)),
        call
            ? changeOf(field, call)
            : h("p", since == null ? "This board has no journal." : `No changes to ${field.label ?? field.name} have been recorded since ${exactly(since)}.`,
                unrecorded(null, page)),
        gap && h("p.need", `It may have changed in a gap of the journal, from ${exactly(gap.from_ms)} to ${exactly(gap.to_ms)}: `, saySentence(gap.cause)),
    ];
}

function changeOf(field, call) {
    const changes = call.row.changes.filter(({ state }) => state === field.name);
    return [
        h("p", h("strong", `Last recorded change at ${exactly(call.at_ms)}`), `, ${ago(call.at_ms)}`),
        changes.length
            ? changes.slice(0, PARTS_MAX).map(changeRow)
            : h("p.soft", "The call wrote too many states to show this one."),
        h("div.causes.small", h("span.soft", "Caused by"), causeList([call, ...call.causes], call)),
    ];
}
