// The Now view: the node's health, what needs the operator, message rates, clients, timers, and disk wear.

import { get } from "./api.js";
import { find, h, svg } from "./dom.js";
import { flow } from "./flow.js";
import { clientLink } from "./details.js";
import { inWords } from "./values.js";
import { bytes, clock, few, many, nameOf, number, say, saySentence, span, until, way, now as boardTime } from "./words.js";

const MINUTE_MS = 60_000;
/** Samples in a full chart: ten minutes. */
const SAMPLES = 120;
/** The most timers in the expanded list. Each id also shows its own timers. */
const TIMERS_MAX = 100;

/** A result that has waited for less is merely on its way. */
const AGE_SHOWN_MS = 1000;

/** The expanded list of timers; null while the view shows only the next three. */
let timers = null;

/** The clients in the short list. The node sends those with losses or queues first. */
const CLIENTS_SHOWN = 5;

export default {
    name: "Now",
    command: () => "fogfun status",
    async ask(_page, signal) {
        if (timers) timers = (await get("timers", { max: TIMERS_MAX }, signal)).timers;
    },
    show: (page) => [
        h("h1", page.lost?.headline ?? say(page.now.headline)),
        page.now.skip_reasons?.map((reason) => h("p.lead", saySentence(reason), " ", h("a", { href: "#why" }, "See why"))),
        page.lost && h("p.lead", { role: "alert" }, page.lost.advice),
        page.now.needs.length > 0 && h("ul.needs", page.now.needs.map(need)),
        page.now.listener?.unrouted > 0 && unrouted(page.now),
        page.now.sites && h("p.lead", h("a", { href: "#sites" }, say(page.now.sites))),
        page.now.try ? first(page.now.try) : rates(page.now.rates),
        flow(page.now.flow, page),
        page.now.listener && clients(page.now.listener),
        h("section.halves", waits(page), board(page.now)),
    ],
};

const LINKS = { why: "See why", ids: "Open its state", letters: "See the messages", boards: "See the boards", sites: "See the sites" };

export const need = ({ headline, detail, printed, advice, since_ms: since, link, command }) => h("li",
    h("div", h("strong", saySentence(headline)), " ",
        h("span", since && `Since ${clock(since)}. `, advice && say(advice), !link && command && [" ", h("code", command)]),
        detail && h("p.small.soft", say(detail)),
        printed && h("pre.lines", printed)),
    link && h("a", { href: `#${link}` }, LINKS[link.split("/")[0]] ?? "See it"));

/** A note, and no problem: a record without a receiver is often a misspelt topic, but may be intended. */
const unrouted = ({ listener: { unrouted: count, unrouted_topic: topic }, meant_topic: nearest }) => h("p.said",
    `${many(count, "message")} reached no function and no subscriber, such as on `, say(topic), ".",
    nearest && [" The most similar topic of a function is ", h("q", nearest), "."]);

const first = (command) => h("div.first",
    h("p.lead", "No message has arrived since the start. To send one, use ", h("a", { href: "#ids" }, "the form for test messages"), " or run:"),
    h("pre.type", command));

/** The chart of the last ten minutes, with the newest sample on the right. */
function rates({ step_ms: step, in: incoming, out: outgoing }) {
    const aMinute = (counts) => counts.slice(-Math.round(MINUTE_MS / step)).reduce((sum, count) => sum + (count ?? 0), 0);
    const width = find("main").clientWidth;
    const [top, high, right] = [16, 72, width - 30];
    // A node that has just started has fewer samples. They are right-aligned.
    const x = (i, counts) => (right * (1 - (counts.length - 1 - i) / (SAMPLES - 1))).toFixed(1);
    const perMinute = MINUTE_MS / step;
    const most = roundedUp(Math.max(1, ...incoming, ...outgoing) * perMinute);
    const y = (count) => (high - (((count ?? 0) * perMinute) / most) * (high - top)).toFixed(1);
    const line = (counts) => counts.map((count, i) => `${i ? "L" : "M"}${x(i, counts)} ${y(count)}`).join("");
    const end = (counts) => Number(y(counts.at(-1) ?? 0)) + 4;
    // Moves the two labels apart where the lines end close together.
    const [ins, outs] = [end(incoming), end(outgoing)];
    const apart = Math.max(0, 13 - Math.abs(ins - outs)) / 2 * (ins <= outs ? 1 : -1);
    return h("section",
        h("h2", `${many(aMinute(incoming), "message")} per minute in, ${number(aMinute(outgoing))} out`),
        svg("svg.drawn.chart", { width, height: high + 18, "aria-hidden": "true" },
            svg("text.sub", { x: 0, y: top - 5 }, `${number(most)} per minute`),
            svg("path.ground.top", { d: `M0 ${top}H${right}` }),
            svg("text.sub", { x: 0, y: high + 16 }, `${span(step * SAMPLES)} ago`),
            svg("text.sub", { x: right, y: high + 16, "text-anchor": "end" }, "now"),
            svg("path.ground", { d: `M0 ${high + 0.5}H${right}` }),
            svg("path.wire.out", { d: line(outgoing), "stroke-width": 1.5 }),
            svg("path.wire", { d: line(incoming), "stroke-width": 2 }),
            svg("text.sub", { x: right + 8, y: ins - apart }, "in"),
            svg("text.sub", { x: right + 8, y: outs + apart }, "out")));
}

/** The next of 1, 2, 5, 10, 20, 50 and so on. */
function roundedUp(value) {
    const power = 10 ** Math.floor(Math.log10(value));
    return power * [1, 2, 5, 10].find((factor) => value <= factor * power);
}

function clients({ connected, absent, queued, dropped, retained, clients: listed }) {
    const row = ({ id, user, address, queued: waiting, dropped: lost }) => h("tr", { key: id },
        h("td", clientLink({ id, user })),
        h("td.soft", address ?? "absent"),
        h("td", waiting > 0 && `${number(waiting)} queued`, " ", lost > 0 && h("span.need", `${number(lost)} dropped`)));
    const counts = Object.entries({ absent, queued, dropped }).filter(([, count]) => count > 0);
    return h("section",
        h("h2", `${many(connected, "client")} connected `,
            h("small.soft", counts.map(([what, count]) => `${number(count)} ${what}`).join(", "))),
        h("table.clients", h("tbody", listed.slice(0, CLIENTS_SHOWN).map(row))),
        h("p.row.small.links",
            connected + absent > 0 && h("a", { href: "#clients" }, "All clients and their subscriptions"),
            retained > 0 && h("a", { href: "#retained" }, `${number(retained)} retained`)));
}

function waits(page) {
    const { timers: next, timers_count: count, waiting_count: messages, results_count: results, schedules, is_on_flink: isOnFlink } = page.now;
    const all = () => {
        timers = next;
        page.ask();
    };
    // A timer without a payload is shown by its cancellation token.
    const said = ({ value, token }) => (token && value.text === "null" ? token : inWords(value));
    const row = ({ due_ms: due, type, id, ...timer }) => h("tr",
        h("td", clock(due)),
        h("td", h("a", { href: way("ids", type, id) }, nameOf({ type, id })), " ", h("span.soft", said(timer))),
        h("td.soft", until(due)));
    const tick = ({ name, next_ms: due, target, id, sending, waits_for_clock: isUnset }) => h("tr",
        h("td", due ? clock(due) : ""),
        h("td", name, " ", h("span.soft", `for ${id ?? "all ids"} of ${target}`)),
        h("td.soft", (sending && "under way") || (isUnset && "waits for the clock") || (due ? until(due) : "")));
    const counts = Object.entries({ message: messages, result: results, timer: count });
    const waiting = counts.filter(([, amount]) => amount > 0).map(([noun, amount]) => many(amount, noun));
    return h("div",
        h("h2", "Waiting ", h("small.soft", waiting.join(", "))),
        results > 0 && backlogs(page.now),
        waiting.length
            ? h("table.timers", h("tbody", (timers ?? next).map(row)))
            : !isOnFlink && h("p.soft", "No messages, results or timers are waiting."),
        isOnFlink && h("p.soft", "This node cannot see the messages and timers that wait on Flink."),
        !timers && next.length < count && h("button.plain.small", { onclick: all },
            `Show ${count <= TIMERS_MAX ? "all" : "the next"} ${number(Math.min(count, TIMERS_MAX))}`),
        schedules.length > 0 && [h("h2", "Schedules"), h("table.timers.schedules", h("tbody", schedules.map(tick)))]);
}

/** The outputs at which results wait. The node counts an age from its start, so a result may be older. */
function backlogs({ results, flow: { places } }) {
    const row = ({ name, count, age_ms: age }) => h("tr", { key: name },
        h("td", many(count, "result"), " for ", h("bdi", places.find(({ key }) => key === `out:${name}`)?.topic ?? name)),
        h("td.soft", age >= AGE_SHOWN_MS && `the oldest for at least ${span(age)}`));
    return h("table.backlogs", { key: "backlogs" }, h("tbody", results.map(row)));
}

const board = ({ board: name, started_ms: started, version, card, memory, commit, processes }) => h("div",
    h("h2", `This board, ${name}`),
    h("div.facts",
        h("p", card.bytes_a_day == null ? `Wrote ${bytes(card.bytes_written)} to disk ` : `Disk writes ${(card.bytes_a_day / 1e9).toFixed(2)} GB a day `,
            h("span.soft", wear(card))),
        h("p", `Holds ${bytes(memory.used_bytes)} of data in memory `, h("span.soft", `limit ${bytes(memory.max_bytes)}`)),
        commit.median_ms != null && h("p", `Messages are stored in ${number(commit.median_ms)} ms `,
            h("span.soft", `${number(commit.longest_ms)} ms at worst`)),
        processes?.map(({ name, state }) => h("p", h("code", name), " ", h("span.soft", state))),
        processes?.length > 0 && h("p", h("a", { href: "#programs" }, "What the programs have printed")),
        h("p", `Running for ${span(boardTime() - started)} `, h("span.soft", `FogFun ${version}`))));

/** Ten years: any disk is replaced earlier for other reasons. */
const DAYS_MAX = 3650;

/** Describes how long it takes to write the disk's capacity once. Makers rarely state the endurance. */
function wear({ bytes_a_day: aDay, size_bytes: size, free_bytes: free }) {
    const room = free == null ? "" : `${bytes(free)} free`;
    if (!aDay || !size) return room;
    const days = size / aDay;
    let once = `its capacity every ${few(Math.round(days), "day")}`;
    if (days < 1) once = "more than its capacity";
    if (DAYS_MAX < days) once = "negligible for this disk";
    return room ? `${once}, ${room}` : once;
}
