// Draws the numeric states of one id over time. A state keeps its value until it changes, so lines are steps.

import { h, svg } from "./dom.js";
import { exactly, number } from "./words.js";

/** The width and height of a chart's own coordinates. The style sheet stretches it to its place. */
const SIZE = 1000;

/** One chart for each state, all with the same axis of time. The journal's gaps are shaded. */
export function charts({ series, gaps }) {
    const drawn = series.filter(({ points }) => points.length > 0);
    const begin = Math.min(...drawn.map(({ points }) => points[0][0]));
    const end = Math.max(...drawn.map(({ points }) => points.at(-1)[0]));
    if (end <= begin) return null;
    const shaded = gaps.filter((gap) => !gap.is_clock_step && gap.from_ms < end && gap.to_ms > begin);
    return h("div.series", { key: "series" }, drawn.map((state) => chart(state, shaded, begin, end)));
}

function chart({ name, points }, gaps, begin, end) {
    const values = points.map(([, value]) => value);
    const low = Math.min(...values);
    const high = Math.max(...values);
    const x = (ms) => Math.round(SIZE * Math.min(1, Math.max(0, (ms - begin) / (end - begin))));
    const y = (value) => Math.round(SIZE * (high === low ? 0.5 : (high - value) / (high - low)));
    const steps = points.map(([ms, value], i) => (i ? `H${x(ms)}V${y(value)}` : `M${x(ms)} ${y(value)}`));
    const timed = (value) => `${number(value)} at ${exactly(points[values.indexOf(value)][0])}`;
    const last = `last ${number(values.at(-1))}`;
    const label = `${name}: lowest ${timed(low)}, highest ${timed(high)}, ${last}`;
    return h("figure",
        h("figcaption", h("strong", name), h("span.soft", `${number(low)} to ${number(high)}, ${last}`)),
        svg("svg", { viewBox: `0 0 ${SIZE} ${SIZE}`, preserveAspectRatio: "none", role: "img" },
            svg("title", label),
            svg("path.wire", { d: `${steps.join("")}H${SIZE}` }),
            gaps.map((gap) => svg("rect", { x: x(gap.from_ms), width: x(gap.to_ms) - x(gap.from_ms), height: SIZE }))),
        h("p.soft", h("time", exactly(begin)), h("time", exactly(end))));
}
