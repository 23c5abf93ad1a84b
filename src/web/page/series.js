// Draws the numbers, bools and enums of one id over time. A state keeps its value until it changes, so lines
// are steps.

import { h, svg } from "./dom.js";
import { choiceOf, fieldOf, stateWord } from "./values.js";
import { exactly, number } from "./words.js";

/** The width and height of a chart's own coordinates. The style sheet stretches it to its place. */
const SIZE = 1000;

/** One chart for each state, all with the same axis of time. The journal's gaps are shaded. */
export function charts({ series, steps }, ofClass, gaps) {
    // An enum whose values are numbers is in both lists.
    const numbers = series.filter(({ name, points }) => points.length > 0 && !steps.some((other) => other.name === name));
    const drawn = [...steps.map((state) => levelsOf(state, ofClass)), ...numbers.map(rangeOf)];
    const begin = Math.min(...drawn.map(({ points }) => points[0][0]));
    const end = Math.max(...drawn.map(({ points }) => points.at(-1)[0]));
    if (end <= begin) return null;
    const shaded = gaps.filter((gap) => !gap.is_clock_step && gap.from_ms < end && gap.to_ms > begin);
    return h("div.series", { key: "series" }, drawn.map((state) => chart({ ...state, name: fieldOf(ofClass, state.name)?.name ?? state.name }, shaded, begin, end)));
}

/** Describes the chart of a number. */
function rangeOf({ name, points }) {
    const values = points.map(([, value]) => value);
    const low = Math.min(...values);
    const high = Math.max(...values);
    const timed = (value) => `${number(value)} at ${exactly(points[values.indexOf(value)][0])}`;
    const last = `last ${number(values.at(-1))}`;
    const label = `${name}: lowest ${timed(low)}, highest ${timed(high)}, ${last}`;
    return { name, points, low, high, label, caption: `${number(low)} to ${number(high)}, ${last}` };
}

/** Describes the chart of a bool or an enum. Each of its values is a level, in the declared order from below. */
function levelsOf({ name, points }, ofClass) {
    const choices = fieldOf(ofClass, name)?.choices ?? [];
    const labelOf = (value) => choiceOf(choices, value)?.label ?? stateWord(value);
    const words = points.map(([, value]) => labelOf(value));
    const order = new Set([...choices.map(({ label }) => label), "no", "yes", ...words]);
    const levels = [...order].filter((word) => words.includes(word));

    const last = words.at(-1);
    const switched = words.findLastIndex((word) => word !== last) + 1;
    const time = (i) => exactly(points[i][0]);
    // The node repeats a value before a switch that is not recorded.
    const since = () => (words[switched - 2] === words[switched - 1] ? `a time between ${time(switched - 1)} and ${time(switched)}` : time(switched));
    const caption = switched ? `${last} since ${since()}` : `${last} throughout`;
    const leveled = points.map(([ms], i) => [ms, levels.indexOf(words[i])]);
    return { name, points: leveled, low: 0, high: levels.length - 1, levels, label: `${name}: ${caption}`, caption };
}

function chart({ name, points, low, high, levels, label, caption }, gaps, begin, end) {
    const x = (ms) => Math.round(SIZE * Math.min(1, Math.max(0, (ms - begin) / (end - begin))));
    const y = (value) => Math.round(SIZE * (high === low ? 0.5 : (high - value) / (high - low)));
    const steps = points.map(([ms, value], i) => (i ? `H${x(ms)}V${y(value)}` : `M${x(ms)} ${y(value)}`));
    return h("figure",
        h("figcaption", h("strong", name), h("span.soft", caption)),
        h("div.plot",
            svg("svg", { viewBox: `0 0 ${SIZE} ${SIZE}`, preserveAspectRatio: "none", role: "img" },
                svg("title", label),
                svg("path.wire", { d: `${steps.join("")}H${SIZE}` }),
                gaps.map((gap) => svg("rect", { x: x(gap.from_ms), width: x(gap.to_ms) - x(gap.from_ms), height: SIZE }))),
            levels?.length > 1 && h("ul.soft", levels.map((level) => h("li", level)))),
        h("p.soft", h("time", exactly(begin)), h("time", exactly(end))));
}
