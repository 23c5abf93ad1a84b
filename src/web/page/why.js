// The Why view: recorded calls of one id or of all ids, each with its causes, message and effects or error.

import { causeList, changeRow, foldIdle, line, problemRow } from "./calls.js";
import { find, h } from "./dom.js";
import * as lastChange from "./changes.js";
import { optionsOf, Search } from "./search.js";
import { charts } from "./series.js";
import { fieldsOf } from "./table.js";
import { inWords, readable } from "./values.js";
import { clock, day, exactly, few, nameOf, nounOf, number, quoted, saySentence, timeOfDay, unrecorded, until, way } from "./words.js";

const NO_FILTER = { since: "", until: "", find: "" };
/** The most changes and outputs in a collapsed row. The expanded row shows all. */
const TOLD_MAX = 2;

/** The form's fields as they were last submitted. */
let filter = NO_FILTER;
let search = null;
/** Part of the form's key. A new key resets the fields, whose texts otherwise survive redraws. */
let resets = 0;

export default {
    name: "Why",
    command: ({ type, id }) => [
        id == null ? "fogfun why" : `fogfun why ${quoted(`${type}/${id}`)}`,
        ...Object.entries(optionsOf(filter)).filter(([, text]) => text).map(([name, text]) => `--${name} ${quoted(text)}`),
    ].join(" "),
    enter(page, before) {
        const { since = "", until = "", find = "", order, rank = 0 } = Object.fromEntries(page.parameters);
        if (order != null) return openCall(page, Number(order), Number(rank));
        // Keeps the span while the user follows links from one id's calls to another's.
        const keepsSpan = before === "why" && !page.parameters.toString();
        reset(page, keepsSpan ? { ...filter, find: "" } : { since, until, find });
    },
    ask: (page, signal) => page.now && search.poll(signal),
    show(page) {
        const { shown, failure, isBusy, isFiltered } = search;
        const isLatest = shown && !isFiltered && !shown.cursor.newer;
        if (isLatest && !failure && !shown.calls.length && !shown.gaps.length) return noCalls(shown, page);
        return [
            h("h1", title(page)),
            page.now.is_standby && h("p.lead", "This board is a standby. These are the calls from when it was active."),
            isLatest && shown.calls.length > 0 && page.id != null && !page.now.is_standby && h("div", { key: "answer" }, answer(page, shown.calls)),
            shown && fields(shown, page),
            form(page),
            h("p.small.soft.progress", { key: "progress", role: "status" },
                isBusy ? progress(page.now) : shown?.calls.length === 0 && "No recorded call matches.",
                failure && [" ", h("span.need", failure.text), " ", h("button.plain", { onclick: failure.retry }, "Try again")]),
            shown && [charts(shown.charts, classOf(page)), list(page)],
        ];
    },
};

const progress = ({ search_reached_ms: reached }) => [
    reached ? `Searching … back to ${exactly(reached)} so far. ` : "Searching … ",
    h("button.plain", { onclick: () => search.stop() }, "Stop"),
];

function reset(page, fields) {
    resets += 1;
    start(page, fields);
}

function start(page, fields) {
    prepare(page, { ...fields, find: fields.find.trim() });
    page.remember(filter);
    search.load();
}

/** Shows the call to which a link leads, with the calls before it. */
async function openCall(page, order, rank) {
    resets += 1;
    prepare(page, NO_FILTER);
    await search.loadCall(order, rank);
    find(".call[open] > summary")?.focus();
}

function prepare(page, fields) {
    filter = fields;
    search?.cancel();
    search = new Search(page, filter);
}

/** An empty journal does not mean that nothing has happened: it may have been erased, or be on another board. */
function noCalls({ state, since_ms: since }, page) {
    const { type, id, isInCluster } = page;
    const lead = (...text) => h("p.lead", text);
    const limits = (since != null || isInCluster) && lead(unrecorded(since, page));
    const promise = !page.now.is_standby && lead("Each call of a function will appear here, with its message, its changes to state and what it sent.");
    if (id == null) return [h("h1", page.now.try && !isInCluster ? "Nothing has happened yet" : "No call is recorded on this board"), promise, limits];

    const isUnknown = state && !state.states.length && !state.timers.length && !state.waiting_count;
    return [
        h("h1", "No call of ", h("span.asked", nameOf(page)), " is recorded on this board"),
        isUnknown
            ? lead(`This ${nounOf(type)} has no state either. Check its spelling in `, h("a", { href: way("ids") }, `the list of ${nounOf()}s`), ".")
            : state && lead(h("a", { href: way("ids", type, id) }, "Open its state")),
        limits,
    ];
}

const title = (page) => (page.id == null ? `Calls of all ${nounOf()}s` : ["Why did ", h("span.asked", nameOf(page)), " do that?"]);
const classOf = ({ type }) => search.shown.charts.classes?.[type];

/** Offers the last change of each field, however many calls have followed it. */
function fields({ state }, page) {
    const all = classOf(page) ? fieldsOf(classOf(page), []) : state?.states ?? [];
    return all.length > 0 && h("div", { key: "fields" },
        h("p.row.links", h("span.soft", "Last change of"), all.map((field) => lastChange.button(field, page))),
        all.map((field) => lastChange.show(field, page)));
}

function form(page) {
    const submit = (event) => {
        event.preventDefault();
        start(page, Object.fromEntries(new FormData(event.target)));
    };
    const clear = () => {
        reset(page, NO_FILTER);
        find(".filter button").focus();
    };
    const field = (label, name, type) => h("label", label, h("input", { name, type, value: filter[name], "aria-label": label }));
    return h("form.fields.filter", { key: `filter ${resets}`, role: "search", onsubmit: submit },
        field("Since", "since", "datetime-local"),
        field("Until", "until", "datetime-local"),
        field("Text in a topic, value or error", "find", "search"),
        h("div.row", h("button", "Search"), search.isFiltered && h("button", { type: "button", onclick: clear }, "Clear")));
}

function list(page) {
    const { shown, generation, hasNewer, isBusy } = search;
    const { calls, gaps, expired = [], cursor, has_more: hasMore } = shown;
    const isOpen = (call) => (cursor.isLinked ? call.order === cursor.order : call.failed != null && page.id != null);
    // The clock may have gone back, so the rows keep the order of the calls. The others lie between those.
    const rows = [
        ...calls.map((call, i) => [i, row(call, `${generation}.${i}`, page, i === 0 && isOpen(call)), i === 0 && cursor.isLinked ? null : call]),
        ...gaps.filter((gap) => gap.newer_calls >= cursor.skip).map((gap) => [gap.newer_calls - cursor.skip - 0.5, gapRow(gap)]),
        ...expired.map((state) => [calls.filter((call) => call.order >= state.order).length - 0.5, expiryRow(state)]),
    ];
    const earlier = async () => {
        await search.loadEarlier();
        find(".progress button, .fresh")?.focus();
    };
    const newer = () => {
        page.remember(filter);
        search.loadNewer();
    };
    return h("div.calls", { key: "calls", "aria-busy": isBusy && "true" },
        hasNewer && h("button.plain.small.fresh", { key: "newer", onclick: newer }, "Show newer"),
        h("div.cols", { "aria-hidden": "true" }, ["Time", "Message", "State changes", "Sent"].map((column) => h("span", column))),
        cursor.skipped > 0 && h("p.gap", `Skipped ${number(cursor.skipped)} calls without any effect.`),
        cursor.omitsCalls && h("p.gap", `Too many calls at ${exactly(cursor.at)} to list them all. Use the search to narrow them down.`),
        foldIdle(rows.sort(([a], [b]) => a - b).map(([, element, call]) => ({ element, call }))),
        h("p.small.soft.end", { key: "end" }, hasMore && calls.length > 0
            ? h("button.plain", { onclick: earlier }, "Show earlier")
            : unrecorded(shown.since_ms, page)));
}

const gapRow = ({ from_ms: from, to_ms: to, cause, is_clock_step: isClockStep }) => (isClockStep
    ? h("p.gap", `The clock was set from ${exactly(from)} to ${exactly(to)}.`)
    : h("p.gap", h("strong", `Gap from ${exactly(from)} to ${exactly(to)}: `), saySentence(cause)));

const expiryRow = (state) => h("p.gap", `${exactly(state.at_ms)}: `, line(state.line));

/** Summarises whether the id works, with links to the next steps. */
function answer(page, calls) {
    const [newest] = calls;
    const failed = calls.find((call) => call.failed != null);
    const state = h("a", { href: way("ids", page.type, page.id) }, "Open its state");
    const letters = h("a", { href: "#letters" }, "See the messages");
    if (newest.failed != null) {
        return h("div.answer.bad",
            h("p", h("strong.need", "The last call failed: ", saySentence(newest.headline)), " ",
                "Fix its state or the function, then send its messages again."),
            h("div.row", state, letters));
    }
    if (newest.refused ?? newest.skipped) {
        return h("div.answer", h("p", h("strong", "The last record was not handled: "), saySentence(newest.refused ?? newest.skipped)), state);
    }
    if (failed && page.now.dead_letters_count) {
        const rest = ` Messages that failed up to ${clock(failed.at_ms)} may still be dead letters.`;
        return h("div.answer", h("p", h("strong", "The function works again."), rest), letters);
    }
    const timer = search.shown.state?.timers[0];
    return h("div.answer",
        h("p", h("strong", "The last call succeeded."),
            timer && ` Its next timer, ${inWords(timer.value)}, is due ${until(timer.due_ms)}.`), state);
}

function row(call, key, page, isOpen) {
    const { at_ms: at, row: { message, sender, changes, sent, problems, notes } } = call;
    return h("details.call", { key, open: isOpen },
        h("summary",
            h("time", timeOfDay(at), h("small", day(at))),
            h("div", page.id == null && [h("strong", nameOf(call)), " "], h("span", line(message)), h("small", line(sender))),
            h("div", first(changes, changeRow)),
            h("div", first(sent, (spans) => h("p", line(spans))), problems.map(problemRow), notes.map((note) => h("small", note)))),
        full(call, page));
}

/** Shows the first items of a list, and counts the rest. */
const first = (list, show) => [
    list.slice(0, TOLD_MAX).map(show),
    list.length > TOLD_MAX && h("small.more", `and ${few(list.length - TOLD_MAX, "more", "more")}`),
];

/** A result at an MQTT egress is shown as its subscribers see it. */
const published = (sent) => ({ to: sent.topic ?? sent.to, value: sent.payload ?? sent.value });

/** A state's name, and the entry's key if it is a table. */
const placeOf = ({ name, key }) => (key ? `${name} ${inWords(key)}` : name);

function full(call, page) {
    const { type, id, message, causes, failed, took_us: took, note } = call;
    const changes = call.changes.filter((change) => !change.is_unchanged);
    const sent = call.sent.map(published);
    const values = [
        ...[call, ...causes].map((one) => one.message),
        ...changes.flatMap(({ was, now }) => [was, now]),
        ...sent.map(({ value }) => value),
    ];
    return h("div.full",
        h("div", h("h3", "Message"), h("pre", readable(message)),
            values.some((value) => value?.is_cut) && h("button.plain", { onclick: () => search.loadWhole(call) }, "Show full payloads"),
            note && h("p.need", { role: "alert" }, note)),
        h("div", h("h3", "State, before and after"), changes.length
            ? changes.map((change) => h("div", h("span.soft", placeOf(change)), h("pre.was", readable(change.was)), h("pre", readable(change.now))))
            : h("p", call.left_out ? "not recorded" : "unchanged")),
        h("div", failed != null
            ? [h("h3", "Why it failed"), h("pre", failed), call.traceback && h("pre", call.traceback)]
            : [h("h3", "Sent"), sent.length ? sent.map(({ to, value }) => h("pre", `${to} ${readable(value)}`)) : h("p", call.left_out ? "not recorded" : "nothing")],
        took != null && h("p.soft", `took ${took < 1000 ? `${number(took)} µs` : `${number(took / 1000)} ms`}`),
        page.id == null && h("a", { href: way("why", type, id) }, `All calls of this ${nounOf(type)}`)),
        (causes.length > 0 || call.has_unknown_cause) && h("div.causes", h("h3", "Caused by"), causeList(causes, call)));
}
