// The quiet dead letters: records that a class has skipped, timers of ended objects, and probable repeats
// that an ingress has held back. They are probably ordinary traffic, so the page shows them without alarm.

import { change, explain } from "./api.js";
import { find, h, singleClick } from "./dom.js";
import { asSentence, exactly, many, nameOf, quoted, typeName, way, withData } from "./words.js";

const KINDS = {
    "skipped": { noun: "skipped record", advice: skippedAdvice },
    "ended-timer": { noun: "kept timer", advice: timersAdvice },
    "reused-quiet": { noun: "probable repeat", advice: repeatsAdvice },
};
const isOfFunction = ({ kind }) => kind !== "reused-quiet";
const counted = (group) => many(group.count, KINDS[group.kind].noun);

/** The result of the last retry. */
let said = null;
let isRetrying = false;

export function enter() {
    said = null;
}

/** "5 skipped records" for a place of the flow diagram that has some; otherwise undefined. */
export function label(key, page) {
    const group = page.now.quiet_letters.find((known) => key === `${isOfFunction(known) ? "fn" : "in"}:${known.of}`);
    return group && counted(group);
}

export const show = (page) => h("section.skipped", { key: "skipped" },
    h("div", { role: "status" }, said && h("p.said", { tabindex: -1 }, said)),
    page.now.quiet_letters.map((group) => h("div.group", { key: `${group.kind} ${group.of}` },
        h("div", h("h2", `${counted(group)} at ${typeName(group.of)}`), KINDS[group.kind].advice(group, page)),
        group.newest && newest(group))));

function skippedAdvice({ of: type }, page) {
    return [
        h("p", "No method has accepted these records. If one should have, correct it, and send them again. Otherwise, they need no action."),
        listing(`--reason skipped --type ${quoted(type)}`, page),
        page.mayChange && h("div.row", h("button", { disabled: isRetrying, onclick: singleClick(() => retry(type, page)) }, "Send again")),
    ];
}

function timersAdvice({ of: type }, page) {
    return [
        h("p", "Ended objects have set these timers, which do not run by themselves. If one should run, retry it by its key."),
        listing(`--reason ended-timer --type ${quoted(type)}`, page),
    ];
}

function repeatsAdvice(_, page) {
    return [
        h("p", "These records have a known message id with another payload. If one is not a repeat, retry it by its key."),
        listing("--reason reused-quiet", page),
    ];
}

const listing = (filter, page) => h("p.small.soft", "To list them: ", h("code", withData(`fogfun dlq list ${filter}`, page)));

function newest(group) {
    const { id, reason, at_ms: at } = group.newest;
    const receiver = isOfFunction(group) && [", for ", h("a", { href: way("why", group.of, id) }, nameOf({ type: group.of, id }))];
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
