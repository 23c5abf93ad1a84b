// Draws the numbers, bools and enums of one id over time. A state keeps its value until it changes, so lines
// are steps. A line is interrupted while its state has no value.

import { h, svg } from "./dom.js";
import { choiceOf, fieldOf, stateWord } from "./values.js";
import { exactly, number } from "./words.js";

/** The width and height of a chart's own coordinates. The style sheet stretches it to its place. */
const SIZE = 1000;
const NO_VALUE = "no value";

/** One chart for each state, all with the same axis of time. The journal's gaps are shaded. */
export function charts({ series, steps, uncharted = [], chart_gaps: gaps = [] }, ofClass) {
    const nameOf = (state) => fieldOf(ofClass, state)?.name ?? state;
    const numbers = series.filter(({ points }) => points.some(([, value]) => value != null));
    const drawn = [...steps.map((state) => levelsOf(state, ofClass)), ...numbers.map(rangeOf)];
    const begin = Math.min(...drawn.map(({ points }) => points[0][0]));
    const end = Math.max(...drawn.map(({ points }) => points.at(-1)[0]));
    if (end <= begin) return null;

    const shaded = gaps.filter((gap) => gap.from_ms < end && gap.to_ms > begin);
    return h("div.series", { key: "series" },
        drawn.map((state) => chart({ ...state, name: nameOf(state.name) }, shaded, begin, end)),
        uncharted.length > 0 && h("p.soft", `There are too many states to draw them all. These have no chart: ${uncharted.map(nameOf).join(", ")}.`));
}

/** Describes the chart of a number. */
function rangeOf({ name, points }) {
    const values = points.map(([, value]) => value);
    const numbers = values.filter((value) => value != null);
    const low = Math.min(...numbers);
    const high = Math.max(...numbers);
    // Rounding must not make a range look like a single value.
    const word = low !== high && number(low) === number(high) ? String : number;

    const timed = (value) => `${word(value)} at ${exactly(points[values.indexOf(value)][0])}`;
    const last = values.at(-1) == null ? held(points, values.map((value) => value ?? NO_VALUE)) : `last ${word(values.at(-1))}`;
    const description = `lowest ${timed(low)}, highest ${timed(high)}, ${last}`;
    const levels = [...new Set([low, high])].map((value) => word(value));
    return { name, points, low, high, levels, description, caption: `${levels.join(" to ")}, ${last}` };
}

/** Describes the chart of a bool or an enum. Each of its values is a level, in the declared order from below. */
function levelsOf({ name, points }, ofClass) {
    const choices = fieldOf(ofClass, name)?.choices ?? [];
    const labelOf = (value) => choiceOf(choices, value)?.label ?? (value == null ? null : stateWord(value));
    const words = points.map(([, value]) => labelOf(value));
    const order = new Set([...choices.map(({ label }) => label), "no", "yes", ...words]);
    const levels = [...order].filter((word) => word != null && words.includes(word));

    const caption = held(points, words.map((word) => word ?? NO_VALUE));
    const leveled = points.map(([ms], i) => [ms, words[i] == null ? null : levels.indexOf(words[i])]);
    return { name, points: leveled, low: 0, high: levels.length - 1, levels, description: caption, caption };
}

/** Says since when a state has had its last value. `words` has the value of each point. */
function held(points, words) {
    const last = words.at(-1);
    const switched = words.findLastIndex((word) => word !== last) + 1;
    if (switched === 0) return `${last} throughout`;

    const time = (i) => exactly(points[i][0]);
    // The node repeats a value before a switch that is not recorded.
    const isRecorded = words[switched - 2] !== words[switched - 1];
    return `${last} since ${isRecorded ? time(switched) : `a time between ${time(switched - 1)} and ${time(switched)}`}`;
}

function chart({ name, points, low, high, levels, description, caption }, gaps, begin, end) {
    const x = (ms) => Math.round(SIZE * Math.min(1, Math.max(0, (ms - begin) / (end - begin))));
    const y = (value) => Math.round(SIZE * (high === low ? 0.5 : (high - value) / (high - low)));
    const step = ([ms, value], i) => {
        const isDrawing = points[i - 1]?.[1] != null;
        if (value == null) return isDrawing ? `H${x(ms)}` : "";
        return isDrawing ? `H${x(ms)}V${y(value)}` : `M${x(ms)} ${y(value)}`;
    };
    return h("figure",
        h("figcaption", h("strong", name), h("span.soft", caption)),
        h("ul.soft", { "aria-hidden": "true" }, levels.map((level) => h("li", level))),
        svg("svg", { viewBox: `0 0 ${SIZE} ${SIZE}`, preserveAspectRatio: "none", role: "img" },
            svg("title", `${name}: ${description}`),
            svg("path.wire", { d: [...points, [end, null]].map(step).join("") }),
            gaps.map((gap) => svg("rect", { x: x(gap.from_ms), width: x(gap.to_ms) - x(gap.from_ms), height: SIZE }))),
        h("p.soft", h("time", exactly(begin)), h("time", exactly(end))));
}
