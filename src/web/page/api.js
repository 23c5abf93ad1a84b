// The client of the node's HTTP API (docs/reference/page-api.md). All URLs are relative, so that the page
// works behind a proxy with a path prefix.

import { currentKey, storeKey, switchKey } from "./key.js";
import { queryOf } from "./words.js";

/** The default timeout of a request. */
const ANSWER_MS_MAX = 10_000;
/** The timeout of a request that an object answers. The node waits 20 s for that. */
export const OBJECT_MS_MAX = 30_000;

/** An error response. The message is the node's explanation. */
export class Refused extends Error {
    constructor(status, answer) {
        super(answer.error ?? `The request failed with HTTP status ${status}.`);
        this.status = status;
        this.answer = answer;
    }
}

export const explain = (error) => (error.status ? error.message : "The board does not answer. Try again later.");

/**
 * Returns the parsed answer: `get("ids", { find: "kitchen" }, signal)`. Throws `Refused` for an error
 * response, and another error if there is no response.
 */
export async function get(path, query, signal, msMax) {
    try {
        return await ask(urlOf(path, query), {}, signal, msMax);
    } catch (error) {
        if (!error.answer?.is_standby) throw error;
        // A standby has a few routes of its own.
        return ask(urlOf(path, query, "standby/"), {}, signal, msMax);
    }
}

/** Moves an id from the path into the query, because Home Assistant's proxy decodes the path. */
function urlOf(path, query, prefix = "") {
    const [, route = path, rest] = path.match(/^(calls|corrections|messages|state|why)\/(.*)/) ?? [];
    return `v1/${prefix}${route}${queryOf({ path: rest, ...query })}`;
}

/** The path of an id in API requests. */
export const pathOf = (type, id) => [...type.split("/"), id].map(encodeURIComponent).join("/");

let token;

/**
 * Sends a change: `change("PUT", "state/…/count", { text: "42" })`. Retries once with a new token, because
 * the token changes when the node restarts.
 */
export async function change(method, path, body, msMax) {
    for (let attempt = 0; ; attempt += 1) {
        token ??= (await get("me")).token;
        try {
            const headers = { "content-type": "application/json", "fogfun-token": token };
            return await ask(urlOf(path), { method, headers, body: JSON.stringify(body) }, null, msMax);
        } catch (error) {
            if (error.status !== 403 || 0 < attempt) throw error;
            token = undefined;
        }
    }
}

async function ask(url, options, signal, msMax = ANSWER_MS_MAX) {
    const own = new AbortController();
    const stop = () => own.abort();
    const timer = setTimeout(stop, msMax);
    signal?.addEventListener("abort", stop);
    try {
        return await send(url, { ...options, signal: own.signal });
    } finally {
        clearTimeout(timer);
        signal?.removeEventListener("abort", stop);
    }
}

/** Sends a request with the current key, and again if the node asks for another key that this browser has. */
async function send(url, options) {
    const key = currentKey();
    // With this header, a refused login opens no dialog, behind which the request would seem to hang.
    const headers = { ...options.headers, "x-requested-with": "fetch", ...(key && { "fogfun-key": key }) };
    const response = await fetch(url, { ...options, headers });
    if (response.ok) {
        const answer = await response.json();
        // Only `me` names the key. Behind a proxy that adds the key itself, the page has none.
        if (key && answer.key_id) storeKey(answer.key_id, key);
        return answer;
    }

    const refusal = await response.json().catch(() => ({}));
    if (refusal.key_id && switchKey(refusal.key_id, key)) return send(url, options);
    throw new Refused(response.status, refusal);
}

/**
 * Polls `ask` one second after each answer, later after a slow answer, and not while the page is hidden. The
 * returned function cancels the request in flight and polls at once.
 */
export function keepAsking(ask, pauseMsMax = Infinity) {
    const PAUSE_MS = 1000;
    // A board that searches all its state for this page spends at most a tenth of its time on it.
    const PAUSE_PER_ANSWER = 10;
    let timer;
    let running;
    const turn = async () => {
        clearTimeout(timer);
        running?.abort();
        const own = new AbortController();
        running = own;
        const begin = performance.now();
        await ask(own.signal);
        if (own.signal.aborted || document.hidden) return;
        const pause = Math.max(PAUSE_MS, PAUSE_PER_ANSWER * (performance.now() - begin));
        timer = setTimeout(turn, Math.min(pause, pauseMsMax));
    };
    document.addEventListener("visibilitychange", () => (document.hidden ? clearTimeout(timer) : turn()));
    return turn;
}
