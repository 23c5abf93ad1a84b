// Lays out the flow diagram. Columns follow the path of the messages; rows are chosen to keep arrows short
// and straight, with few crossings.

/** The most columns of functions. Functions further from the ingresses share the last one. */
export const FUNCTION_COLUMNS_MAX = 3;
/** The most passes of the optimiser. Usually the second pass finds no improvement. */
const SWEEPS_MAX = 8;

/** Rows that a column may leave free, so that arrows pass beside its names. */
const ROWS_FREE = 2;

// The costs of a layout. The unit is an arrow that bends by one row.
const CROSSING = 1.5;
const THROUGH_A_NAME = 1000;
const ROW_FURTHER_DOWN = 0.02;

/** Returns `Map { "fn:example/thermostat" → { column: 1, row: 0 }, … }`. The result is deterministic. */
export function layout(places, wires, functionColumnsMax) {
    const columns = columnsOf(places, wires, functionColumnsMax);
    const spots = new Map();
    const filled = [];
    for (const { key } of places) {
        const column = columns.get(key);
        filled[column] = (filled[column] ?? 0) + 1;
        spots.set(key, { column, row: filled[column] - 1 });
    }
    const rows = Math.max(0, ...filled.filter(Boolean)) + ROWS_FREE;
    const arrows = wires.map(({ from, to, total }) => {
        const [left, right] = [spots.get(from), spots.get(to)].sort((a, b) => a.column - b.column);
        return { from: left, to: right, weight: 0 < total ? 1.5 : 1 };
    }).filter(({ from, to }) => from.column < to.column);
    improve([...spots.values()], arrows, rows, filled.length);
    return spots;
}

/** Whether the layout has found a free row for every arrow that skips a column. */
export const isClear = (spots, wires) => wires.every(({ from, to }) => {
    const [left, right] = [spots.get(from), spots.get(to)].sort((a, b) => a.column - b.column);
    return ![...spots.values()].some((spot) => isInTheWay(spot, left, right));
});

const isInTheWay = (spot, left, right) =>
    left.column < spot.column && spot.column < right.column && spot.row === left.row;

/** Swaps two rows, in one column or in all columns from there on, as long as that lowers the cost. */
function improve(spots, arrows, rows, columns) {
    let best = cost(spots, arrows);
    const change = (isMoved, a, b) => {
        for (const spot of spots) {
            if (!isMoved(spot)) continue;
            if (spot.row === a) spot.row = b;
            else if (spot.row === b) spot.row = a;
        }
    };
    for (let sweep = 0, before = Infinity; best < before && sweep < SWEEPS_MAX; sweep += 1) {
        before = best;
        for (let column = 0; column < columns; column += 1) {
            for (const isMoved of [(spot) => spot.column === column, (spot) => column <= spot.column]) {
                for (let a = 0; a < rows; a += 1) {
                    for (let b = a + 1; b < rows; b += 1) {
                        change(isMoved, a, b);
                        const now = cost(spots, arrows);
                        // A sum of the same parts in another order may differ in its last digit.
                        if (now < best - 1e-6) best = now;
                        else change(isMoved, a, b);
                    }
                }
            }
        }
    }
}

const kind = (key) => key.slice(0, key.indexOf(":"));

/** Ingresses first, then each function to the right of the functions that send to it, egresses last. */
function columnsOf(places, wires, functionColumnsMax) {
    const columns = new Map(places.filter(({ key }) => kind(key) === "in").map(({ key }) => [key, 0]));
    const functions = places.map(({ key }) => key).filter((key) => kind(key) === "fn");
    const forward = forwardWires([...columns.keys(), ...functions], wires);
    const columnOf = (key) => {
        if (!columns.has(key)) {
            const senders = forward.filter(({ to }) => to === key).map(({ from }) => columnOf(from));
            columns.set(key, Math.min(1 + Math.max(0, ...senders), functionColumnsMax));
        }
        return columns.get(key);
    };
    for (const key of functions) columnOf(key);
    const last = 1 + Math.max(0, ...columns.values());
    for (const { key } of places) if (!columns.has(key)) columns.set(key, last);
    return columns;
}

/** The wires between functions, without those that close a cycle. Wires nearer to an ingress are preferred. */
function forwardWires(keys, wires) {
    // A set's iteration includes what is added meanwhile, so these are breadth-first searches.
    const reachedFrom = (starts, along) => {
        const reached = new Set(starts);
        for (const key of reached) for (const { from, to } of along) if (from === key) reached.add(to);
        return reached;
    };
    const senders = new Set([...reachedFrom(keys.filter((key) => kind(key) === "in"), wires), ...keys]);
    const forward = [];
    for (const sender of senders) {
        for (const wire of wires.filter(({ from, to }) => from === sender && kind(from) === "fn" && kind(to) === "fn")) {
            if (!reachedFrom([wire.to], forward).has(sender)) forward.push(wire);
        }
    }
    return forward;
}

/** The cost of a layout, given that an arrow follows its start's row and bends just before its end. */
function cost(spots, arrows) {
    let sum = 0;
    for (const { row } of spots) sum += row * ROW_FURTHER_DOWN;
    for (const { from, to, weight } of arrows) {
        sum += Math.abs(from.row - to.row) * weight;
        for (const spot of spots) {
            if (isInTheWay(spot, from, to)) sum += THROUGH_A_NAME;
        }
        for (const other of arrows) {
            if (to.column <= other.from.column || other.to.column < to.column) continue;
            const behind = other.to.column === to.column ? other.to.row : other.from.row;
            if ((from.row - other.from.row) * (to.row - behind) < 0) sum += CROSSING;
        }
    }
    return sum;
}
