// The last calls in the view of one id.

import { get, pathOf } from "./api.js";
import { h } from "./dom.js";
import { differences, inWords } from "./values.js";
import { exactly, now, say, senderOf } from "./words.js";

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
    return [h("h3", "Last calls"), known.calls.length ? known.calls.map(row) : h("p.state", "None")];
}

function row({ at_ms: at, method, message, from, changes, failed, refused, skipped }) {
    const problem = failed ?? refused ?? skipped;
    const changed = changes.flatMap(({ name, was, now: after }) => differences(was, after).map(([part, , word]) => [part || name, word]));
    const outcome = problem == null
        ? changed.slice(0, CHANGES_MAX).map(([name, word]) => h("span", h("i", name), word ?? "cleared"))
        : h("span.need", failed == null ? "Not handled: " : "Failed: ", say(problem));
    return h("div.state.recent",
        h("time.soft", exactly(at)),
        h("div", method ? `${method}(${inWords(message)})` : inWords(message), " ", h("small.soft", senderOf(from)),
            h("div.pairs.small", outcome)));
}
