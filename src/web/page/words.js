// Formats times, amounts and names.

import { h } from "./dom.js";

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

/** How far the board's clock is ahead of this device's. Relative times use the board's clock. */
let ahead = 0;
export const setClock = (boardMs) => { ahead = boardMs - Date.now(); };
export const now = () => Date.now() + ahead;

const format = (options) => new Intl.DateTimeFormat("en-GB", options);
const TIME = format({ hour: "2-digit", minute: "2-digit" });
const TIME_EXACT = format({ hour: "2-digit", minute: "2-digit", second: "2-digit" });
const WEEKDAY = format({ weekday: "long" });
const DATE = format({ day: "numeric", month: "short" });
const DATE_AND_YEAR = format({ day: "numeric", month: "short", year: "numeric" });

const isToday = (ms) => new Date(ms).toDateString() === new Date(now()).toDateString();
const isThisWeek = (ms) => Math.abs(now() - ms) < 6 * DAY;
const isThisYear = (ms) => new Date(ms).getFullYear() === new Date(now()).getFullYear();

/** Joins the words of a time with no-break spaces. */
const unbroken = (text) => text.replaceAll(" ", "\u00a0");

/** "Thursday 14:23" */
export const weekdayAndTime = (ms) => unbroken(`${WEEKDAY.format(ms)} ${TIME.format(ms)}`);
/** "14:23:07" */
export const timeOfDay = (ms) => TIME_EXACT.format(ms);
/** "Tuesday", "3 Dec" or, in another year, "3 Dec 2028"; empty for today. */
export function day(ms) {
    if (isToday(ms)) return "";
    if (isThisWeek(ms)) return WEEKDAY.format(ms);
    return unbroken((isThisYear(ms) ? DATE : DATE_AND_YEAR).format(ms));
}
/** "14:23:07", with the day unless it is today. */
export const exactly = (ms) => unbroken(`${day(ms)} ${timeOfDay(ms)}`.trim());
/** "14:23", "Tuesday 14:23" or "3 Dec". */
export const clock = (ms) => (isToday(ms) ? TIME.format(ms) : isThisWeek(ms) ? weekdayAndTime(ms) : day(ms));

/** "8 minutes" */
export const span = (ms) => unbroken(rounded(ms));
function rounded(ms) {
    if (ms < 90 * SECOND) return many(Math.max(1, Math.round(ms / SECOND)), "second");
    if (ms < 90 * MINUTE) return many(Math.round(ms / MINUTE), "minute");
    if (ms < 36 * HOUR) return many(Math.round(ms / HOUR), "hour");
    return many(Math.round(ms / DAY), "day");
}
export const ago = (ms) => unbroken(now() - ms < 2 * SECOND ? "just now" : `${span(now() - ms)} ago`);
export const until = (ms) => unbroken(ms <= now() ? "now" : `in ${span(ms - now())}`);

/** "1,284.25": at most three decimals, or three significant digits below 1. */
export const number = (x) =>
    x.toLocaleString("en", Math.abs(x) < 1 ? { maximumSignificantDigits: 3 } : { maximumFractionDigits: 3 });
export const many = (count, one, more = `${one}s`) => `${number(count)} ${count === 1 ? one : more}`;
const SMALL = ["no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine"];
/** "two reasons" */
export const few = (count, one, more = `${one}s`) => `${SMALL[count] ?? number(count)} ${count === 1 ? one : more}`;

/** "1.2 GB" */
export function bytes(count) {
    const units = ["bytes", "KB", "MB", "GB", "TB"];
    let unit = 0;
    while (999.5 <= count && unit < units.length - 1) {
        count /= 1000;
        unit += 1;
    }
    return `${number(count < 10 ? Math.round(count * 10) / 10 : Math.round(count))} ${units[unit]}`;
}

/** Renders the parts of a text that are in backticks as quotations, or as code if they are commands. */
export function say(text) {
    const parts = text.split("`");
    return parts.length % 2 ? parts.map((part, i) => (i % 2 ? h(part.startsWith("fogfun ") ? "code" : "q", part) : part)) : text;
}
/** Like `say`, and adds a full stop if the text has none. */
export const saySentence = (text) => [say(text), /[.!?…]$/.test(text) ? "" : "."];
/** Capitalises a text, unless it begins with a name, such as that of a topic or an exception. */
export const sentence = (text) => (/^[a-z]+( |$)/.test(text) ? text.charAt(0).toUpperCase() + text.slice(1) : text);

export const asSentence = (text) => saySentence(sentence(text));
/** Says why an answer is incomplete, if it is. */
export const lacking = (text) => text && h("p.need", asSentence(text));

let types = [];
/** Function types whose short name is not unique. */
let ambiguous = new Set();
/** The function types that are classes. */
let classes = [];
export function setTypes(overview) {
    types = (overview.flow?.places ?? []).filter(({ key }) => key.startsWith("fn:")).map(({ key }) => key.slice("fn:".length));
    classes = overview.classes ?? [];
    const shorts = types.map(shortOf);
    ambiguous = new Set(types.filter((type) => shorts.indexOf(shortOf(type)) !== shorts.lastIndexOf(shortOf(type))));
}
export const functionTypes = () => types;
const shortOf = (type) => type.slice(type.indexOf("/") + 1);
/** "fridge" for `example/fridge`, unless another function has the same short name. */
export const typeName = (type) => (ambiguous.has(type) ? type : shortOf(type));

/** "object" for a class, and "id" for another function. Without a type, "object" if there is any class. */
export const nounOf = (type) => ((type ? classes.includes(type) : classes.length > 0) ? "object" : "id");

/** The "fridge/" of "fridge/kitchen". It is empty if the id would only repeat it. */
export const prefixOf = ({ type, id }) => (id === typeName(type) ? "" : `${typeName(type)}/`);
/** "fridge/kitchen"; an id keeps its own direction of writing. */
export const nameOf = (address) => [prefixOf(address), h("bdi", address.id)];
/** Describes the sender of a waiting message: `{ topic }`, `{ type, id }`, or `{}` for all else. */
export const senderOf = (from) => {
    if (from.topic != null) return ["from ", h("bdi", from.topic)];
    return from.type == null ? "from outside" : ["from ", callLink(from)];
};
/** A link to a call, or to all calls of an address that has no `order`. */
export const callLink = ({ type, id, order, rank }) => h("a", { href: way("why", type, id, { order, rank }) }, nameOf({ type, id }));

/** Says which calls this board's journal lacks. It begins at `since`. */
export const unrecorded = (since, page) => [
    since != null && `Calls before ${exactly(since)} are not recorded${page.isInCluster ? " here" : ""}.`,
    page.isInCluster && [" Each board records only the calls made while it is active", otherJournals(page.boards)],
];

function otherJournals(boards) {
    const others = boards.filter((board) => board.has_calls && !board.is_here);
    if (!others.length) return ", so another board may have earlier ones.";
    return [". Further calls are on ", others.map((board, i) => [i > 0 && " and ", boardLink(board, location.hash)]), "."];
}

/** Links a view of another board's page, if a browser can reach that. The link has no key, because each board has its own. */
export const boardLink = ({ name, page, away_ms: away }, view = "") => (page && away == null ? h("a", { href: page + view }, name) : name);

/** Quotes a word for a shell, if necessary. */
export const quoted = (id) => (/^[\w./:@%+-]+$/.test(id) ? id : `'${id.replaceAll("'", "'\\''")}'`);

/** Writes an id as the last argument of a command. Without `--`, a leading dash would make it an option. */
export const lastArgument = (id) => `${id.startsWith("-") ? "-- " : ""}${quoted(id)}`;

/** Adds the node's data directory to a command's options, once the page knows it. */
export function withData(command, page) {
    if (!page.now) return command;
    const [, options = command, rest = ""] = command.match(/^([^']*?)( -- .*)$/s) ?? [];
    return `${options} --data ${quoted(page.now.data)}${rest}`;
}

/** The link to a view of this page: `way("why", "example/fridge", "kitchen", { find: "alarm" })`. */
export function way(view, type, id, parameters = {}) {
    const path = [view, ...(type ? type.split("/") : []), ...(id == null ? [] : [id])].map(encodeURIComponent).join("/");
    return `#${path}${queryOf(parameters)}`;
}

/** `?find=alarm`, without the parameters that have no value. */
export function queryOf(parameters) {
    const known = Object.entries(parameters).filter(([, value]) => value != null && value !== "");
    return known.length ? `?${new URLSearchParams(known)}` : "";
}
