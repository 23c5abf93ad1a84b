// The parts of a call that several views show, and the last calls in the view of one id. The node words them.

import { get, pathOf } from "./api.js";
import { h } from "./dom.js";
import { readable } from "./values.js";
import { callLink, exactly, now, number, say, span, way } from "./words.js";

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

export function show({ type, id }) {
    if (known?.path !== `why/${pathOf(type, id)}`) return null;
    const rows = known.calls.map((call) => ({ call, element: recent(call) }));
    return [h("h3", "Last calls"), rows.length ? foldIdle(rows) : h("p.state", "None is recorded on this board.")];
}

const recent = ({ at_ms: at, row }) => h("div.state.recent",
    h("time.soft", exactly(at)),
    h("div", line(row.message), " ", h("small.soft", line(row.sender)),
        h("div.small", row.problems.length ? row.problems.map(problemRow) : row.changes.slice(0, CHANGES_MAX).map(changeRow))));

const SPANS = {
    plain: String,
    soft: (text) => h("span.soft", text),
    strong: (text) => h("strong", text),
    name: (text) => h("bdi", text),
    link: ({ text, type, id, order, rank }) => h("a", { href: way("why", type, id, { order, rank }) }, h("bdi", text)),
    time: exactly,
    delay: (ms) => h("span.soft", span(ms)),
};

/** Renders a line of a row: `[{ soft: "to " }, { strong: "lamp/set" }, …]`. */
export const line = (spans) => spans.flatMap(Object.entries).map(([kind, content]) => SPANS[kind](content));
export const changeRow = (change) => h("p", line(change.line));
export const problemRow = (text) => h("p.need", say(text));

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

/** One step of a chain of causes. A record is shown in full, because any of its fields may have mattered. */
const causeRow = (cause) => h("li", h("time", exactly(cause.at_ms)), " ", callLink(cause), " received ",
    cause.batch_size > 1
        ? `a batch of ${cause.batch_size} messages`
        : [h("code", cause.message.call ? line(cause.row.message) : [cause.method && `${cause.method} `, readable(cause.message)]), ", ", line(cause.row.sender)]);

/** Lists the steps of a call's chain, and says so if they do not reach its beginning. */
export const causeList = (steps, call) => h("ol", steps.map(causeRow),
    call.has_unknown_cause && h("li.soft", "The journal cannot name the call that came before."),
    call.has_more_causes && h("li.soft", "Earlier calls are not listed. The last link leads to them."));
