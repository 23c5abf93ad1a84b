// Formats the values of messages and states: as a short summary, or in full.

import { h } from "./dom.js";
import { exactly, many, number } from "./words.js";

/** The most parts of a value that a summary shows. */
const PARTS_MAX = 8;
const TEXT_MAX = 80;
/** The most significant digits that a float has. */
const DIGITS_MAX = 17;
const STRING_TYPE = "io.statefun.types/string";

/** The value of a timer, or the key of an entry: `"kWh 0.021, heating false"` */
export function inWords(value) {
    const { parts, more } = partsOf(value, 4, sentWord);
    return parts.map(([name, text]) => (name ? `${name} ${text}` : text)).join(", ") + (more ? " …" : "");
}

/** Like `pairs`, but numbers have all their digits. */
export const exactPairs = (value, partsMax) => pairs(value, partsMax, exactWord);

/** Each part with its name: `last 4.6  mean 4.7`. */
export function pairs(value, partsMax = PARTS_MAX, word = stateWord) {
    const { parts, more } = partsOf(value, partsMax, word);
    return [
        parts.map(([name, text]) => h("span", name && h("i", name), text)),
        more && h("span.soft", "and more"),
    ];
}

export const fieldOf = (ofClass, name) => ofClass?.fields.find(({ state }) => state === name);

/** Finds the choice of a bool or an enum that has this value in JSON. */
export const choiceOf = (choices, plain) => choices?.find(({ value }) => JSON.stringify(value) === JSON.stringify(plain));

/** A value in JSON, which is null for a state that is not stored. */
export const plainOf = (value) => (value == null ? null : "json" in value ? value.json : value.text);

/** Lets a summary show the value by the name of its choice, if it has one. */
export function labelled(value, choices) {
    const choice = choiceOf(choices, plainOf(value));
    return choice ? { ...value, call: choice.label } : value;
}

/** Describes windows or ended objects with times in this browser's zone; undefined for other values. */
export const inLocalTime = (value, shorten = cut) =>
    value?.call_parts?.map((part) => (typeof part === "number" ? exactly(part) : shorten(part))).join("");

/** The value as it came: JSON with its quotes, or base64 if it is neither text nor a known type. */
export const inFull = (value) => (value == null ? "nothing" : (value.text ?? value.call ?? `base64: ${value.bytes}`) + (value.is_cut ? " …" : ""));

/** Like `inFull`, but calls, answers, windows and ended objects are described, because their stored form tells a reader little. */
export const readable = (value) => inLocalTime(value, String) ?? inFull(value?.call ? { ...value, text: null } : value);

function firstOf(items, count) {
    const first = [];
    for (const item of items) {
        if (first.length === count) break;
        first.push(item);
    }
    return first;
}

function partsOf(value, partsMax, word) {
    if (value == null) return { parts: [["", word(null, "nothing")]], more: false };
    const { json, text, bytes: base64, call } = value;
    if (call) return { parts: [["", inLocalTime(value) ?? cut(call)]], more: false };
    if (text === "" && value.type !== STRING_TYPE) return { parts: [["", "no value"]], more: false };
    if (json != null && typeof json === "object") {
        const found = firstOf(leaves(json, ""), partsMax + 1);
        const parts = found.slice(0, partsMax).map(([name, part]) => [name, leafWord(part, word)]);
        return parts.length ? { parts, more: found.length > partsMax } : { parts: [["", Array.isArray(json) ? "an empty list" : "empty"]], more: false };
    }
    if (json == null && text == null) return { parts: [["", many(base64Length(base64 ?? ""), "byte")]], more: false };
    return { parts: [["", word(plainOf(value), text)]], more: value.is_cut };
}

/** Yields an object's leaves with their paths, such as `hour mean`. An array counts as one leaf. */
function* leaves(json, way) {
    for (const name in json) {
        if (Array.isArray(json)) {
            yield [way, json];
            return;
        }
        const inner = json[name];
        const path = way ? `${way} ${name}` : name;
        if (inner && typeof inner === "object" && Object.keys(inner).length) yield* leaves(inner, path);
        else yield [path, inner];
    }
}

function leafWord(part, word) {
    if (!Array.isArray(part) || !part.length) return word(part);
    return part.length <= PARTS_MAX ? cut(part.map((item) => word(item)).join(", ")) : many(part.length, "entry", "entries");
}

/** A state's bool is "yes" or "no", as in the cells of a table. */
export function stateWord(part, text) {
    if (part == null) return "None";
    if (part === true) return "yes";
    if (part === false) return "no";
    if (part === "None") return "“None”";
    return isSafeNumber(part) ? number(part) : sentWord(part, text);
}

const exactWord = (part, text) =>
    (isSafeNumber(part) ? cut(part.toLocaleString("en", { maximumSignificantDigits: DIGITS_MAX })) : stateWord(part, text));

/** A larger number has lost digits in the browser. */
const isSafeNumber = (part) => typeof part === "number" && Math.abs(part) <= Number.MAX_SAFE_INTEGER;

/** `text` is the part as it was sent, if that is known. */
function sentWord(part, text) {
    if (part === "") return "“”";
    return cut(typeof part === "string" ? part : text ?? JSON.stringify(part));
}

const cut = (text) => (text.length <= TEXT_MAX ? text : `${text.slice(0, TEXT_MAX)}…`);
const base64Length = (text) => Math.floor((text.replace(/=+$/, "").length * 3) / 4);
