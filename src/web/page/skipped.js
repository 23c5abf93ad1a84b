// The quiet dead letters: records that a class has skipped, and probable repeats that an ingress has held
// back. They are probably ordinary traffic, so the page shows them without alarm.

import { change, explain } from "./api.js";
import { find, h, singleClick } from "./dom.js";
import { asSentence, exactly, many, nameOf, quoted, typeName, way, withData } from "./words.js";

const isSkipped = ({ kind }) => kind === "skipped";
const counted = (group) => many(group.count, isSkipped(group) ? "skipped record" : "probable repeat");

/** The result of the last retry. */
let said = null;
let isRetrying = false;

export function enter() {
    said = null;
}

/** "5 skipped records" for a place of the flow diagram that has some; otherwise undefined. */
export function label(key, page) {
    const group = page.now.quiet_letters.find((known) => key === `${isSkipped(known) ? "fn" : "in"}:${known.of}`);
    return group && counted(group);
}

export const show = (page) => h("section.skipped", { key: "skipped" },
    h("div", { role: "status" }, said && h("p.said", { tabindex: -1 }, said)),
    page.now.quiet_letters.map((group) => h("div.group", { key: `${group.kind} ${group.of}` },
        h("div", h("h2", `${counted(group)} at ${typeName(group.of)}`), isSkipped(group) ? skippedAdvice(group, page) : repeatsAdvice(page)),
        group.newest && newest(group))));

const skippedAdvice = ({ of: type }, page) => [
    h("p", "No method has accepted these records. If one should have, correct it, and send them again. Otherwise, they need no action."),
    h("p.small.soft", "To list them: ", h("code", withData(`fogfun dlq list --reason skipped --type ${quoted(type)}`, page))),
    page.mayChange && h("div.row", h("button", { disabled: isRetrying, onclick: singleClick(() => retry(type, page)) }, "Send again")),
];

const repeatsAdvice = (page) => [
    h("p", "These records have a known message id with another payload. If one is not a repeat, retry it by its key."),
    h("p.small.soft", "To list them: ", h("code", withData("fogfun dlq list --reason reused-quiet", page))),
];

function newest(group) {
    const { id, reason, at_ms: at } = group.newest;
    const receiver = isSkipped(group) && [", for ", h("a", { href: way("why", group.of, id) }, nameOf({ type: group.of, id }))];
    return h("div", h("p.small.soft", `The newest came at ${exactly(at)}`, receiver), h("p", asSentence(reason)));
}

async function retry(type, page) {
    isRetrying = true;
    page.draw();
    try {
        const { count } = await change("POST", "dead-letters/retry", { skipped: type });
        said = `${many(count, "record")} sent again. A record that is skipped again returns to this list.`;
    } catch (error) {
        said = explain(error);
    }

    isRetrying = false;
    page.draw();
    find(".skipped .said")?.focus();
}
