// Formats the values of messages and states: as a short summary, or in full.

import { h } from "./dom.js";
import { many, number } from "./words.js";

/** The most parts of a value that a summary shows. */
const PARTS_MAX = 8;
/** The most parts that `differences` compares. */
const COMPARED_MAX = 1000;
const TEXT_MAX = 80;
const STRING_TYPE = "io.statefun.types/string";

/** `"kWh 0.021, tariff off-peak"` */
export const inWords = (value) => {
    const { parts, more } = partsOf(value, 4);
    return parts.map(([name, word]) => (name ? `${name} ${word}` : word)).join(", ") + (more ? " …" : "");
};

/** Each part with its name: `last 4.6  mean 4.7`. */
export function pairs(value, partsMax = PARTS_MAX) {
    const { parts, more } = partsOf(value, partsMax);
    return [
        parts.map(([name, word]) => h("span", name && h("i", name), word)),
        more && h("span.soft", "and more"),
    ];
}

/** The value as it came: JSON with its quotes, or base64 if it is neither text nor a known type. */
export const inFull = (value) => (value == null ? "nothing" : (value.text ?? value.bytes ?? "") + (value.is_cut ? " …" : ""));

/** Lists the changed parts: `[["last", "4.6", "4.9"], …]`. A missing old or new part is null. */
export function differences(was, now) {
    const whole = [["", was && inWords(was), now && inWords(now)]];
    if (!was || !now) return whole;
    const [before, after] = [was, now].map((value) => new Map(partsOf(value, COMPARED_MAX).parts));
    // A value without named parts, such as `{}`, cannot be compared part by part.
    if (before.has("") !== after.has("")) return whole;
    const names = new Set([...before.keys(), ...after.keys()]);
    const changed = [...names].filter((name) => before.get(name) !== after.get(name));
    return changed.map((name) => [name, before.get(name) ?? null, after.get(name) ?? null]);
}

function partsOf(value, partsMax) {
    if (value == null) return { parts: [["", "nothing"]], more: false };
    const { json, text, bytes: base64, call } = value;
    if (call) return { parts: [["", cut(call)]], more: false };
    if (text === "" && value.type !== STRING_TYPE) return { parts: [["", "no value"]], more: false };
    if (json != null && typeof json === "object") {
        const parts = [];
        for (const part of leaves(json, "")) {
            if (parts.length === partsMax) return { parts, more: true };
            parts.push(part);
        }
        return parts.length ? { parts, more: false } : { parts: [["", Array.isArray(json) ? "an empty list" : "empty"]], more: false };
    }
    if (json == null && text == null) return { parts: [["", many(base64Length(base64 ?? ""), "byte")]], more: false };
    return { parts: [["", word(json ?? text, text)]], more: value.is_cut };
}

/** Yields an object's leaves with their paths, such as `hour mean`. An array counts as one leaf. */
function* leaves(json, way) {
    for (const name in json) {
        if (Array.isArray(json)) {
            yield [way, json.length <= PARTS_MAX ? cut(json.map((item) => word(item)).join(", ")) : many(json.length, "entry", "entries")];
            return;
        }
        const inner = json[name];
        const path = way ? `${way} ${name}` : name;
        if (inner && typeof inner === "object" && Object.keys(inner).length) yield* leaves(inner, path);
        else yield [path, word(inner)];
    }
}

/** `text` is exact where a number has more digits than JavaScript can hold. */
function word(part, text) {
    if (part === true) return "yes";
    if (part === false) return "no";
    if (part === "") return "“”";
    if (typeof part === "number") return Number.isInteger(part) && !Number.isSafeInteger(part) ? text ?? String(part) : number(part);
    return cut(typeof part === "object" ? JSON.stringify(part) : String(part));
}

const cut = (text) => (text.length <= TEXT_MAX ? text : `${text.slice(0, TEXT_MAX)}…`);
const base64Length = (text) => Math.floor((text.replace(/=+$/, "").length * 3) / 4);
