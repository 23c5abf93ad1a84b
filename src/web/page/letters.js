// The Dead letters view: failed messages grouped by reason, to retry or drop singly or as a group.

import { change, explain, get } from "./api.js";
import { find, h } from "./dom.js";
import { inFull } from "./values.js";
import { clock, exactly, few, lacking, many, nameOf, number, say, saySentence, sentence, typeName, way } from "./words.js";

const GROUPS_MAX = 50;
const LETTERS_MAX = 100;

let groups = null;
/** How many dead letters the node has dropped to make room. */
let dropped = 0;
/** How many dead letters the node keeps beyond the newest ones, which it groups. */
let older = 0;
/** The node's warning if damage keeps it from reading all dead letters. */
let lacks;
/** The newest dead letters of each expanded group, by key. They are not refreshed while the user reads. */
const open = new Map();
/** The group whose drop awaits confirmation. */
let dropping = null;
/** Renders the result of the last action. It is a function, because retried messages may fail again later. */
let said = null;

export default {
    name: "Dead letters",
    command: () => "fogfun dlq list",
    async ask(_page, signal) {
        ({ groups, dropped, older = 0, lacks } = await get("dead-letters", null, signal));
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
        ];
    },
};

/** False for dead letters of an ingress or egress, which have no function. */
const isFunction = (type) => type !== "fogfun/session";

function show(group, page) {
    const { key, headline, detail, type, id, topic, count, first_ms: first, hint, newest, last_ms: last } = group;
    const letters = open.get(key);
    const target = isFunction(type) && (id == null ? [" to ", typeName(type)] : [" to ", h("a", { href: way("why", type, id) }, nameOf(group))]);
    return h("div.group", { key },
        h("div",
            h("h2", say(sentence(headline))),
            detail && h("p.small.soft", say(detail)),
            h("p.soft", h("span.need", many(count, "message")), ` since ${clock(first)}`, target, topic != null && [" on ", h("code", topic)]),
            h("p", hint ? say(hint) : "Fix its state or the function, then send them again. Drop bad or late ones."),
            page.mayChange && (dropping === key ? sure(group, page) : actions(group, page))),
        h("div",
            h("div.letters", letters && { tabindex: 0, role: "region", "aria-label": "Messages" }, h("table", h("tbody", letters
                ? letters.map((letter) => letterRow(letter, group, page))
                : h("tr", h("td.soft.small", exactly(last)), h("td", h("code", inFull(newest))))))),
            count > 1 && !letters && h("button.plain.small", { onclick: () => read(key, page) },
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
        h("button", { onclick: () => act("retry", { group: key }, group, page) }, "Send again"),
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
        h("button.main.drop", { onclick: () => act("drop", { group: group.key }, group, page) }, "Drop"),
        h("button", { onclick: keep }, "Keep"));
}

const letterRow = (letter, group, page) => h("tr", { key: letter.key },
    h("td.soft.small", exactly(letter.at_ms)),
    h("td", h("code", inFull(letter.value)), group.id == null && letter.id != null && h("small.soft", " ", letter.id)),
    page.mayChange && h("td.small",
        h("button.plain", { onclick: () => act("retry", { letter: letter.key }, group, page) }, "Send again"), " ",
        h("button.plain", { onclick: () => act("drop", { letter: letter.key }, group, page) }, "Drop")));

async function read(key, page) {
    const { letters } = await get(`dead-letters/${encodeURIComponent(key)}`, { max: LETTERS_MAX });
    open.set(key, letters);
    page.draw();
    find(".letters[tabindex]")?.focus();
}

async function act(what, selection, group, page) {
    dropping = null;
    try {
        const since = group.last_ms;
        const { count } = await change("POST", `dead-letters/${what}`, selection);
        said = what === "drop" ? () => `${many(count, "message")} dropped.` : () => outcome(count, group.key, since);
        if (selection.group) open.delete(group.key);
        else open.set(group.key, open.get(group.key)?.filter(({ key }) => key !== selection.letter));
    } catch (error) {
        said = () => explain(error);
    }
    await page.ask();
    find(".said")?.focus();
}

/** Describes a retry. A message that fails again returns to its group with a later time. */
function outcome(count, key, since) {
    const group = groups.find((group) => group.key === key);
    const isBack = group && since < group.last_ms;
    return isBack ? ["Failed again: ", saySentence(group.headline)] : `${many(count, "message")} sent again, with no new failure so far.`;
}
