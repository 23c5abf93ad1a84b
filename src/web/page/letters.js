// The Dead letters view: failed messages grouped by reason, to retry or drop singly or as a group.

import { change, explain, get } from "./api.js";
import { find, h, singleClick } from "./dom.js";
import * as skipped from "./skipped.js";
import { readable } from "./values.js";
import { clock, exactly, few, lacking, many, nameOf, number, prefixOf, say, saySentence, sentence, typeName, way } from "./words.js";

const GROUPS_MAX = 50;
const LETTERS_MAX = 100;

let groups = null;
/** How many dead letters the node has dropped to make room. */
let dropped = 0;
/** How many dead letters the node keeps beyond the newest ones, which it groups. */
let older = 0;
/** The node's warning if damage keeps it from reading all dead letters. */
let lacks;
/** Each expanded group by its key: `{ letters, version }`, with its newest dead letters and when they were read. */
const open = new Map();
/** The group whose drop awaits confirmation. */
let dropping = null;
/** Renders the result of the last action. It is a function, because retried messages may fail again later. */
let said = null;
/** Whether a retry or a drop is under way. */
let isActing = false;

export default {
    name: "Dead letters",
    command: () => "fogfun dlq list",
    enter() {
        said = null;
        skipped.enter();
    },
    async ask(_page, signal) {
        ({ groups, dropped, older = 0, lacks } = await get("dead-letters", null, signal));
        await refreshLists(signal);
    },
    show(page) {
        if (!groups) return h("h1", "Dead letters");
        const count = groups.reduce((sum, group) => sum + group.count, older);
        const different = new Set(groups.map((group) => group.reason)).size;
        const reasons = different > 1 && `, for ${few(different, "reason")}`;
        return [
            h("h1", count ? [many(count, "dead letter"), reasons] : "No dead letters"),
            h("p.lead", count
                ? "These messages could not be handled, and block nothing else. Fix the cause and send them again, or drop them."
                : "Messages that could not be handled appear here, with the reason."),
            lacking(lacks),
            h("div", { role: "status", key: "said" }, said && h("p.said", { tabindex: -1 }, said())),
            h("section", groups.slice(0, GROUPS_MAX).map((group) => show(group, page))),
            groups.length > GROUPS_MAX && h("p.small.soft", `and ${number(groups.length - GROUPS_MAX)} more reasons with fewer messages`),
            older > 0 && h("p.small.soft", `The groups leave out ${many(older, "older message")}. Their buttons also apply to older messages with the same reason.`),
            dropped > 0 && h("p.small.soft", `${many(dropped, "older message was", "older messages were")} dropped to make room for newer ones.`),
            skipped.show(page),
        ];
    },
};

/** False for dead letters of an ingress or egress, which have no function. */
const isFunction = (type) => type !== "fogfun/session";

function show(group, page) {
    const { key, headline, detail, type, id, topic, count, first_ms: first, hint, newest, last_ms: last } = group;
    const letters = open.get(key)?.letters;
    const receiver = id == null ? typeName(type) : h("a", { href: way("why", type, id) }, nameOf(group));
    const target = isFunction(type) ? [" to ", receiver] : topic == null && [" at ", h("code", id)];
    return h("div.group", { key },
        h("div",
            h("h2", say(sentence(headline))),
            detail && h("p.small.soft", say(detail)),
            isFunction(type) && h("p.small", h("a", { href: way("why", type, group.newest_id) }, "See the newest failed call")),
            h("p.soft", h("span.need", many(count, "message")), ` since ${clock(first)}`, target, topic != null && [" on ", h("code", topic)]),
            h("p", hint ? say(hint) : `Fix ${isFunction(type) ? "its state or the function" : "the cause"}, then send them again. Drop bad or late ones.`),
            page.mayChange && (dropping === key ? sure(group, page) : actions(group, page))),
        h("div",
            h("div.letters", letters && { tabindex: 0, role: "region", "aria-label": "Messages" }, h("table", h("tbody", letters
                ? letters.map((letter) => letterRow(letter, group, page))
                : h("tr", h("td.soft.small", exactly(last)), h("td", h("code", readable(newest))))))),
            count > 1 && !letters && h("button.plain.small", { onclick: () => expand(key, page) },
                count <= LETTERS_MAX ? `Show all ${number(count)}` : `Show the newest ${number(LETTERS_MAX)}`)));
}

function actions(group, page) {
    const { key, type, id } = group;
    const ask = () => {
        dropping = key;
        page.draw();
        find(".drop")?.focus();
    };
    return h("div.row", { key: "actions" },
        actionButton("button", "Send again", () => act("retry", { group: key }, group, page)),
        h("button", { onclick: ask }, "Drop…"),
        isFunction(type) && id != null && h("a", { href: way("ids", type, id) }, "Open its state"));
}

function sure(group, page) {
    const keep = () => {
        dropping = null;
        page.draw();
    };
    return h("div.row", { key: "sure" },
        h("span", `Drop ${group.count === 1 ? "it" : `all ${number(group.count)}`}${older > 0 ? ", and all older ones with this reason," : ""} permanently?`),
        actionButton("button.main.drop", "Drop", () => act("drop", { group: group.key }, group, page)),
        h("button", { onclick: keep }, "Keep"));
}

function letterRow(letter, group, page) {
    const selection = { letter: letter.key };
    return h("tr", { key: letter.key },
        h("td.soft.small", exactly(letter.at_ms)),
        h("td", h("code", readable(letter.value)), h("small.soft", originOf(letter, group))),
        page.mayChange && h("td.small",
            actionButton("button.plain", "Send again", () => act("retry", selection, group, page)), " ",
            actionButton("button.plain", "Drop", () => act("drop", selection, group, page))));
}

/** Names a dead letter's topic or else its ingress or output, and the id that tells it from the others. */
function originOf({ type, id, topic, from }, group) {
    const names = isFunction(type)
        ? [topic, group.id == null && `to ${id}`]
        : [topic ?? id, from?.type && `from ${prefixOf(from)}${from.id}`];
    return names.filter(Boolean).map((name, i) => [i > 0 && ", ", h("bdi", name)]);
}

const actionButton = (element, label, action) => h(element, { disabled: isActing, onclick: singleClick(action) }, label);

async function expand(key, page) {
    open.set(key, { letters: null, version: null });
    await page.ask();
    find(".letters[tabindex]")?.focus();
}

/** Reads each expanded list again if its group has changed. */
async function refreshLists(signal) {
    for (const [key, list] of open) {
        const group = groups.find((known) => known.key === key);
        if (!group) {
            open.delete(key);
            continue;
        }

        const version = `${group.count} ${group.order}`;
        if (list.version === version) continue;
        const { letters } = await get(`dead-letters/${encodeURIComponent(key)}`, { newest: 1, max: LETTERS_MAX }, signal);
        if (!list.letters || isActing || !isAiming()) open.set(key, { letters, version });
    }
}

/** Whether the mouse is on the button of a row. New rows would then move another row's button under it. */
const isAiming = () => matchMedia("(hover: hover)").matches && find(".letters button:hover") != null;

async function act(what, selection, group, page) {
    const newest = Math.max(...groups.map(({ order }) => order));
    dropping = null;
    isActing = true;
    page.draw();
    try {
        const { count } = await change("POST", `dead-letters/${what}`, selection);
        said = what === "drop" ? () => `${many(count, "message")} dropped.` : () => outcome(count, group, newest, page);
    } catch (error) {
        said = () => explain(error);
    }

    await page.ask();
    isActing = false;
    page.draw();
    find(".said")?.focus();
}

/**
 * Describes a retry. `newest` is the `order` of the newest dead letter before it. A message that fails again
 * may have another reason, or fail in another function, so a new dead letter of any group counts.
 */
function outcome(count, retried, newest, page) {
    const sent = `${many(count, "message")} sent again`;
    const grown = groups.filter(({ order }) => order > newest);
    const again = grown.find(({ type, id }) => type === retried.type && (id == null || retried.id == null || id === retried.id));
    if (again) return ["Failed again: ", saySentence(again.headline)];
    if (grown.length > 0) return [`${sent}. New failure since then: `, saySentence(grown[0].headline)];

    const fails = page.now.flow.places.some(({ key, trouble }) => key === `fn:${retried.type}` && trouble === "fails");
    return fails ? `${sent}, but ${typeName(retried.type)} fails, and the node is retrying.` : `${sent}, with no new failure so far.`;
}
