// The parts of a call that several views show, and the last calls in the view of one id.

import { get, pathOf } from "./api.js";
import { h } from "./dom.js";
import { differences, fieldOf, inFull, inWords, labelled } from "./values.js";
import { callLink, exactly, now, number, say, senderOf } from "./words.js";

const CALLS_MAX = 5;
const CHANGES_MAX = 3;
/** A call enters the journal only with its commit, so the view asks again for this long. */
const SETTLE_MS = 5000;

let known = null;

/** Asks only after a call, because the node may read its whole journal for this. */
export async function ask({ type, id }, lastMs, signal) {
    const path = `why/${pathOf(type, id)}`;
    if (known?.path === path && (lastMs ?? 0) + SETTLE_MS < known.askedMs) return;
    const askedMs = now();
    const { calls } = await get(path, { max: CALLS_MAX }, signal);
    known = { path, askedMs, calls };
}

export function show({ type, id }, ofClass) {
    if (known?.path !== `why/${pathOf(type, id)}`) return null;
    const rows = known.calls.map((call) => ({ call, element: row(call, ofClass) }));
    return [h("h3", "Last calls"), rows.length ? foldIdle(rows) : h("p.state", "None is recorded on this board.")];
}

function row(call, ofClass) {
    const { at_ms: at, from, causes, changes, failed, refused, skipped } = call;
    const problem = failed ?? refused ?? skipped;
    const outcome = problem == null
        ? changedParts(changes, ofClass).slice(0, CHANGES_MAX).map(([name, , word]) => h("span", h("i", name), word ?? "cleared"))
        : h("span.need", failed == null ? "Not handled: " : "Failed: ", say(problem));
    return h("div.state.recent",
        h("time.soft", exactly(at)),
        h("div", received(call), " ", h("small.soft", senderOf(from, causes[0])), h("div.pairs.small", outcome)));
}

/** Whether a call has succeeded without any effect. */
export const isIdle = (call) => call != null
    && (call.failed ?? call.refused ?? call.skipped ?? call.unread) == null
    && !call.sent.length && !call.cancelled?.length && !call.left_out
    && call.changes.every((change) => change.is_unchanged);

/** Returns the elements of `rows`, in which each run of idle calls is folded. A row may have no `call`. */
export function foldIdle(rows) {
    const runs = [];
    for (const [i, row] of rows.entries()) {
        if (isIdle(row.call) && isIdle(rows[i - 1]?.call)) runs.at(-1).push(row);
        else runs.push([row]);
    }
    return runs.map((run) => (run.length === 1 ? run[0].element : folded(run)));
}

const folded = (run) => h("details.idle", { key: `idle ${run[0].element.key}` },
    h("summary", `${number(run.length)} calls without any effect, ${exactly(run.at(-1).call.at_ms)} to ${exactly(run[0].call.at_ms)}`),
    run.map(({ element }) => element));

export const received = ({ method, message }) => (method ? `${method}(${inWords(message)})` : inWords(message));

/** A state's name, and the entry's key if it is a table. */
export const placeOf = ({ name, key }) => (key ? `${name} ${inWords(key)}` : name);

/** Lists what these writes have changed, as `[name, was, now]`. */
export const changedParts = (changes, ofClass) => changes.flatMap((change) => {
    const field = fieldOf(ofClass, change.name);
    const name = field?.label ?? field?.name ?? change.name;
    // A default of None is not stored.
    const unstored = field && !field.default ? { json: null, text: "null" } : null;
    const named = (value) => (value ? labelled(value, field?.choices) : unstored);
    return differences({ ...change, was: named(change.was), now: named(change.now) })
        .map(([part, was, after]) => [part || placeOf({ ...change, name }), was, after]);
});

export const changeRow = ([name, was, after]) => h("p", h("span.soft", name), " ",
    after == null ? "cleared" : [was != null && `${was} → `, h("strong", after)]);

/** One step of a chain of causes. The next step has sent its message. */
const causeRow = (cause, i, chain) => h("li", h("time", exactly(cause.at_ms)), " ", callLink(cause), " received ",
    cause.batch_size > 1
        ? `a batch of ${cause.batch_size} messages`
        : [h("code", cause.method && `${cause.method} `, cause.message.call ?? inFull(cause.message)), ", ", senderOf(cause.from, chain[i + 1])]);

/** Lists the steps of a call's chain, and says so if the journal does not have its beginning. */
export const causeList = (steps, call) => h("ol", steps.map(causeRow),
    call.has_unknown_cause && h("li.soft", "The journal cannot name the call that came before."));
