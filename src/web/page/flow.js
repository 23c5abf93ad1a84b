// The message flow diagram. A *place* is an ingress, function or egress; a *wire* counts the messages from
// one place to another. The diagram is laid out for the available width, so text never scales.
//
// Places stand in columns, and arrows bend only in the gaps between columns, so no arrow crosses a place's
// text. Where that does not fit, as on a phone, the places stand below each other as a tree.

import { find, h, svg } from "./dom.js";
import { FUNCTION_COLUMNS_MAX, isClear, layout } from "./layout.js";
import * as skipped from "./skipped.js";
import { byTopics, countsDeadLetters } from "./topics.js";
import { nounOf, number, typeName, way } from "./words.js";

/** The most places of each kind. Beyond that, the diagram keeps the failing and the busiest ones. */
const ROWS_MAX = 20;
// Sizes of the column layout, in pixels.
const WIDTH_MIN = 680;
const COLUMN_MIN = 100;
const GAP_MIN = 96;
const BEND_MAX = 180;
const ROW_HEIGHT = 50;
// The fonts that page.css gives to names, details and rates.
const [NAME, SUB, RATE] = ["600 14px", "12px", "13px"];

const ruler = document.createElement("canvas").getContext("2d");
/** The cached layout, valid while places and wires stay the same. */
let drawn = { of: "", spots: new Map(), fits: false };
/** Each wire's total at the last redraw. A dot runs along a wire whose total has grown. */
let totals = new Map();

export function flow(ofNode, page) {
    const { places: all, wires: everywhere } = byTopics(ofNode);
    const places = busiest(all, everywhere).map((place) => describe(place, everywhere, page));
    const byKey = new Map(places.map((place) => [place.key, place]));
    const wires = everywhere
        .filter(({ from, to }) => from !== to && byKey.has(from) && byKey.has(to))
        .map((wire) => ({ ...wire, isBroken: byKey.get(wire.from).fails }));
    const width = find("main").clientWidth;
    const columnsMax = width < WIDTH_MIN ? 0 : Math.floor((width + GAP_MIN) / (COLUMN_MIN + GAP_MIN));
    const of = JSON.stringify([columnsMax, places.map(({ key }) => key), wires.map(({ from, to }) => [from, to])]);
    if (drawn.of !== of) drawn = { of, ...arrange(places, wires, columnsMax) };
    const columns = 1 + Math.max(0, ...[...drawn.spots.values()].map(({ column }) => column));
    queueMicrotask(() => run(wires));
    return h("section.flow",
        h("h2", "Message flow ", h("small.soft", wires.some(({ total }) => total) ? "messages per minute" : "no messages yet")),
        drawn.fits
            ? picture(places, wires, { width, columns }, page)
            : tree(byKey, wires, page),
        places.length < all.length && h("p.small.soft", `Not shown: ${number(all.length - places.length)} more with fewer messages.`));
}

/** Returns the widest layout that fits and has room for all arrows, or else the layout for the tree. */
function arrange(places, wires, columnsMax) {
    // Ingresses and egresses take one column each.
    for (let functionColumns = Math.min(FUNCTION_COLUMNS_MAX, columnsMax - 2); 0 < functionColumns; functionColumns -= 1) {
        const spots = layout(places, wires, functionColumns);
        if (isClear(spots, wires)) return { spots, fits: true };
    }
    return { spots: layout(places, wires, FUNCTION_COLUMNS_MAX), fits: false };
}

function busiest(places, wires) {
    const moved = new Map();
    for (const { from, to, total } of wires) for (const key of [from, to]) moved.set(key, (moved.get(key) ?? 0) + total);
    const worth = ({ key, trouble }) => (trouble ? Infinity : moved.get(key) ?? 0);
    return ["in:", "fn:", "out:"].flatMap((kind) => {
        const column = places.filter(({ key }) => key.startsWith(kind));
        if (column.length <= ROWS_MAX) return column;
        const chosen = new Set([...column].sort((a, b) => worth(b) - worth(a)).slice(0, ROWS_MAX));
        return column.filter((place) => chosen.has(place));
    });
}

function describe({ key, name, label, detail, trouble }, wires, page) {
    const itself = wires.find(({ from, to }) => from === key && to === key)?.a_minute;
    const counted = key.startsWith("fn:") ? detail?.replace(/\bid(?=s?$)/, nounOf(name)) : detail;
    const details = [counted, skipped.label(key, page), itself && `${short(itself)} to itself`].filter(Boolean);
    const fails = Boolean(trouble) && !countsDeadLetters(trouble);
    return { key, name: label ?? typeName(name), isTopic: Boolean(label), detail: details.join(", "), trouble, fails };
}

/** The class of an arrow. It is broken only if nothing flows while its sender is failing. */
function lookOf(wires) {
    if (wires.some((wire) => wire.a_minute)) return "";
    return wires.some((wire) => wire.isBroken) ? ".broken" : ".idle";
}

/** One row per wire, indented below its sender. The wires of each place are listed once. */
function tree(places, wires, page) {
    const columnOf = (key) => drawn.spots.get(key).column;
    const listed = new Set();
    const row = (key, wire) => {
        // Only wires to a later column nest, which bounds the depth and ends cycles.
        const isFirst = !listed.has(key) && (!wire || columnOf(wire.from) < columnOf(key));
        if (isFirst) listed.add(key);
        const place = places.get(key);
        const href = linkOf(place, page);
        const name = h(place.fails ? "strong.need" : "strong", breakable(place.name));
        const sent = isFirst ? wires.filter(({ from }) => from === key) : [];
        return h("li",
            h("div.place",
                wire && elbow(lookOf([wire])),
                h("p", href ? h("a", { href }, name) : name, " ",
                    isFirst && [h("small.soft", breakable(place.detail)), " ", h("small.need", place.trouble)]),
                wire && h(wire.a_minute ? "span" : "span.soft", short(wire.a_minute))),
            sent.length > 0 && h("ul", sent.map((next) => row(next.to, next))));
    };
    const keys = [...places.keys()].sort((a, b) => columnOf(a) - columnOf(b));
    return h("ul.tree", keys.map((key) => !listed.has(key) && row(key)));
}

/** Lets the browser break a text after each slash. */
const breakable = (text) => text.split("/").map((level, index) => (index === 0 ? level : ["/", h("wbr"), level]));

const elbow = (look) => svg("svg", { width: 24, height: 20, role: "img", "aria-label": "to" },
    svg(`path.wire${look}`, { d: "M5 0V9q0 6 6 6H16", "stroke-width": 2 }),
    svg(`path.tip${look}`, { d: "M23 15l-7 -4v8z" }));

function picture(places, wires, { width, columns }, page) {
    const widest = Array(columns).fill(0);
    for (const { key, name, detail, trouble } of places) {
        const { column } = drawn.spots.get(key);
        const sub = measure(detail, SUB) + troubleWidth(trouble);
        // Rounded up, so that the columns do not move whenever a count changes.
        const wanted = 16 * Math.ceil(Math.max(measure(name, NAME), sub) / 16);
        widest[column] = Math.max(widest[column], wanted);
    }
    const widths = share(widest, width - GAP_MIN * (columns - 1));
    const gap = (width - widths.reduce((sum, one) => sum + one, 0)) / Math.max(1, columns - 1);
    const left = widths.map((_, column) => widths.slice(0, column).reduce((sum, one) => sum + one + gap, 0));

    const at = new Map(places.map((place) => {
        const { column, row } = drawn.spots.get(place.key);
        const name = place.isTopic ? fitTopic(place.name, places, widths[column]) : fit(place.name, NAME, widths[column]);
        const x = left[column];
        return [place.key, { x, y: 20 + row * ROW_HEIGHT, column, name, end: x + measure(name, NAME) }];
    }));
    const arrows = lines(wires, at).map((one) => {
        const { start, end } = one;
        return { ...one, ...(start.column === end.column ? beside(start, end) : between(start, end, gap)) };
    });
    const lowest = Math.max(0, ...[...at.values()].map(({ y }) => y));
    const label = "Where messages come from, which functions handle them, and where results go";
    return svg("svg.drawn", { width, height: lowest + 28, role: "group", "aria-label": label },
        arrows.map(line),
        svg("g", { key: "rates", "aria-hidden": "true" }, rates(arrows)),
        places.map((place) => {
            const { x, y, name, column } = at.get(place.key);
            const sub = fit(place.detail, SUB, widths[column] - troubleWidth(place.trouble));
            const trouble = place.trouble && svg("tspan.bad", fit(place.trouble, SUB, widths[column]));
            const isShortened = name !== place.name || sub !== place.detail;
            const text = [
                isShortened && svg("title", `${place.name}\n${place.detail}`),
                svg(place.fails ? "text.name.bad" : "text.name", { x, y: y + 5 }, name),
                svg("text.sub", { x, y: y + 21 }, sub, sub && trouble && " · ", trouble),
            ];
            const spoken = { key: place.key, "aria-label": inWords(place, wires, places) };
            const href = linkOf(place, page);
            return href ? svg("a", { ...spoken, href }, text) : svg("g", { ...spoken, role: "img" }, text);
        }));
}

function measure(text, font) {
    ruler.font = `${font} ${getComputedStyle(document.body).fontFamily}`;
    return ruler.measureText(text).width;
}

const troubleWidth = (trouble) => (trouble ? measure(` · ${trouble}`, SUB) : 0);

/** Shortens a text to `room` pixels, with an ellipsis. Returns "" if not even one character fits. */
function fit(text, font, room) {
    if (measure(text, font) <= room) return text;
    let end = text.length;
    while (0 < end && room < measure(`${text.slice(0, end)}…`, font)) end -= 1;
    return end ? `${text.slice(0, end)}…` : "";
}

/** Shortens a topic at its start, which topics often share, unless the start distinguishes it better than the end. */
function fitTopic(topic, places, room) {
    const head = fit(topic, NAME, room);
    if (head === topic) return topic;

    let tail = topic;
    while (tail && measure(`…${tail}`, NAME) > room) tail = tail.slice(1);

    const sameHead = places.filter(({ name }) => name.startsWith(head.slice(0, -1)));
    const sameTail = places.filter(({ name }) => name.endsWith(tail));
    return sameHead.length < sameTail.length ? head : `…${tail}`;
}

/** Returns the column widths: narrow columns get what they need, and wide ones share the rest equally. */
function share(widest, room) {
    let most = Math.max(...widest);
    const taken = () => widest.reduce((sum, one) => sum + Math.min(one, most), 0);
    while (40 < most && room < taken()) most -= 4;
    return widest.map((one) => Math.min(one, most));
}

/**
 * Merges the wires between two places into one line, with `there` from left to right and `back` from right to
 * left. Busy lines come last, so they are drawn on top.
 */
function lines(wires, at) {
    const found = new Map();
    for (const wire of wires) {
        const [from, to] = [at.get(wire.from), at.get(wire.to)];
        const isBack = to.column < from.column || (to.column === from.column && to.y < from.y);
        const key = isBack ? `${wire.to} ${wire.from}` : `${wire.from} ${wire.to}`;
        const line = found.get(key) ?? { key, start: isBack ? to : from, end: isBack ? from : to };
        line[isBack ? "back" : "there"] = wire;
        found.set(key, line);
    }
    const moves = ({ there, back }) => Boolean(there?.a_minute || back?.a_minute);
    return [...found.values()].sort((a, b) => moves(a) - moves(b));
}

function line({ key, there, back, way, tips }) {
    const aMinute = (there?.a_minute ?? 0) + (back?.a_minute ?? 0);
    const look = lookOf([there, back].filter(Boolean));
    const dot = (wire, points) => wire && svg("circle.dot", { key: `${wire.from} ${wire.to}`, r: 4 },
        svg("animateMotion", { path: way, keyPoints: points, keyTimes: "0;1", calcMode: "linear", dur: "0.9s", begin: "indefinite" }),
        svg("set", { attributeName: "visibility", to: "visible", dur: "0.9s", begin: "indefinite" }));
    return svg("g", { key, "aria-hidden": "true" },
        svg(`path.wire${look}`, { d: way, "stroke-width": aMinute ? (1 + Math.log10(1 + aMinute)).toFixed(1) : 1.5 }),
        back && svg(`path.tip${look}`, { d: tips[0] }),
        there && svg(`path.tip${look}`, { d: tips[1] }),
        dot(there, "0;1"), dot(back, "1;0"));
}

/** Writes each rate at the first of its arrow's `labels` where it covers no other rate. */
function rates(arrows) {
    const taken = [];
    return arrows.filter(({ there, back }) => there?.a_minute || back?.a_minute).map(({ there, back, labels }) => {
        const text = [there, back].filter(Boolean).map((wire) => short(wire.a_minute)).join(" ⇄ ");
        const half = measure(text, RATE) / 2 + 3;
        const isFree = ({ x, y }) =>
            taken.every((other) => half + other.half <= Math.abs(x - other.x) || 15 <= Math.abs(y - other.y));
        const label = labels.find(isFree) ?? labels[0];
        taken.push({ ...label, half });
        return svg("text.rate", { ...label, "text-anchor": "middle" }, text);
    });
}

const short = (count) => number(count < 10 ? Math.round(count * 10) / 10 : Math.round(count));

/** The path between two columns: along the start's row, then a bend to the end's row. */
function between(start, end, gap) {
    const [x1, x2, y1, y2] = [start.end + 8, end.x - 8, start.y, end.y];
    const tips = [`M${x1} ${y1}l8 -4.5v9z`, `M${x2} ${y2}l-8 -4.5v9z`];
    if (y1 === y2) {
        const labels = [0.5, 0.35, 0.65].map((part) => ({ x: x1 + (x2 - x1) * part, y: y1 - 7 }));
        return { way: `M${x1 + 2} ${y1}H${x2 - 7}`, tips, labels };
    }
    const [from, to] = [x2 - Math.min(BEND_MAX, gap - 24), x2 - 7];
    const middle = (from + to) / 2;
    const onCurve = (t) => ({
        x: (1 - t) ** 3 * from + 3 * t * (1 - t) * middle + t ** 3 * to,
        y: y1 + (y2 - y1) * t * t * (3 - 2 * t) + 4,
    });
    return {
        way: `M${x1 + 2} ${y1}H${from}C${middle} ${y1} ${middle} ${y2} ${to} ${y2}`,
        tips,
        // The middle of the bend comes last, because two lines may cross there.
        labels: [0.64, 0.36, 0.76, 0.24, 0.5].map(onCurve),
    };
}

/** The path between two places in one column: an arc to the left of their names. */
function beside(start, end) {
    const [x, y1, y2] = [end.x - 8, start.y, end.y];
    return {
        way: `M${x - 7} ${y1}C${x - 46} ${y1} ${x - 46} ${y2} ${x - 7} ${y2}`,
        tips: [`M${x} ${y1}l-8 -4.5v9z`, `M${x} ${y2}l-8 -4.5v9z`],
        labels: [0.5, 0.35, 0.65].map((part) => ({ x: x - 36, y: y1 + (y2 - y1) * part + 4 })),
    };
}

/** Describes a place and its arrows for screen readers. */
function inWords({ key, name, detail, trouble }, wires, places) {
    const nameOf = (key) => places.find((place) => place.key === key).name;
    const others = wires.filter(({ from }) => from === key);
    const sends = others.map(({ to, a_minute: count }) => `${number(count)} per minute to ${nameOf(to)}`);
    return `${name}${detail && `, ${detail}`}${trouble ? `, ${trouble}` : ""}${sends.length ? `; sends ${sends.join(", ")}` : ""}`;
}

function linkOf({ key, trouble }, page) {
    const type = key.startsWith("fn:") && key.slice(3);
    const need = type && page.now.needs.find(({ link }) => link?.startsWith(way("why", type).slice(1)));
    if (trouble && (need || page.now.dead_letters_count)) return need ? `#${need.link}` : "#letters";
    if (skipped.label(key, page)) return "#letters";
    return type && way("ids", type);
}

function run(wires) {
    const known = totals;
    totals = new Map(wires.map(({ from, to, total }) => [`${from} ${to}`, total]));
    if (matchMedia("(prefers-reduced-motion: reduce)").matches) return;
    for (const dot of document.querySelectorAll(".dot")) {
        if (known.get(dot.key) < totals.get(dot.key)) for (const part of dot.children) part.beginElement();
    }
}
