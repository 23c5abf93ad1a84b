// One search of the journal, page by page. A search may read the whole journal, so it runs only on request.

import { explain, get, pathOf } from "./api.js";
import { isIdle } from "./calls.js";
import { now } from "./words.js";

const PAGE_CALLS = 50;
/** The most calls that the API returns at once. */
const ANSWER_CALLS_MAX = 500;
/** The most idle calls that one click skips. */
const SKIPPED_MAX = 10_000;
export const SEARCH_MS_MAX = 600_000;
/** How far a poll looks behind the previous one, because a call enters the journal only with its commit. */
export const COMMIT_MS_MAX = 60_000;

/** The cursor of the newest calls. */
const LATEST = { order: null, skip: 0, newer: null };
/** A span includes the whole of its last minute. */
const END_OF_MINUTE = ":59.999";

const parse = (time) => (time ? new Date(time).getTime() : null);
const onBoard = (deviceMs) => deviceMs + now() - Date.now();

/** The options of `fogfun why` for a search. Its times name their offset, because the board may be in another zone. */
export function optionsOf({ since, until, find }) {
    return { since: since && withOffset(since), until: until && withOffset(until + END_OF_MINUTE), find };
}

function withOffset(time) {
    const minutes = -new Date(time).getTimezoneOffset();
    const twoDigits = (count) => String(Math.floor(count)).padStart(2, "0");
    return `${time}${minutes < 0 ? "-" : "+"}${twoDigits(Math.abs(minutes) / 60)}:${twoDigits(Math.abs(minutes) % 60)}`;
}

export class Search {
    /** The answer on screen. It changes only on request, so that rows stay put while the user reads. */
    shown = null;
    /** Counts the answers, so that the view can tell their rows apart. */
    generation = 0;
    isBusy = false;
    hasNewer = false;
    /** `{ text, retry }` if the last request has failed. */
    failure = null;
    #running = null;
    #cursor = LATEST;
    /** The time after which a call is new. */
    #knownMs = 0;
    /** When the last answered request began, by this device's clock: the board's is unknown at first. */
    #askedMs = 0;

    /** `since` and `until` are local times such as `2026-12-29T02:00`, or empty. */
    constructor({ type, id, draw }, { since, until, find }) {
        this.address = id == null ? null : pathOf(type, id);
        this.path = id == null ? "why" : `why/${this.address}`;
        this.query = { since: parse(since), until: parse(until && until + END_OF_MINUTE), find };
        this.isFiltered = Boolean(since || until || find);
        this.draw = draw;
    }

    /**
     * Loads the page at `cursor`. Calls may share their `order`, so `skip` counts those of that order that are on
     * newer pages. `newer` is the cursor of the page before.
     */
    async load(cursor = LATEST) {
        this.cancel();
        this.#cursor = cursor;
        this.#running = new AbortController();
        const { signal } = this.#running;
        const { order, skip, newer } = cursor;
        // With `since`, the charts of the first page cover all pages.
        const kept = newer && this.query.since != null ? this.shown.charts : null;
        const query = { ...this.query, until_order: order, max: skip + PAGE_CALLS, series: kept ? null : 1 };
        const beginMs = Date.now();
        this.isBusy = true;
        this.failure = null;
        this.draw();
        try {
            const [answer, state] = await Promise.all([
                get(this.path, query, signal, SEARCH_MS_MAX),
                this.address && get(`state/${this.address}`, null, signal).catch(() => null),
            ]);
            if (signal.aborted) return;
            const calls = answer.calls.slice(skip);
            this.shown = { ...answer, calls, cursor, charts: kept ?? answer, state };
            this.generation += 1;
            this.hasNewer = newer != null;
            this.#knownMs = query.find ? onBoard(beginMs) : calls[0]?.at_ms ?? query.since ?? 0;
            this.#askedMs = beginMs;
        } catch (error) {
            if (signal.aborted) return;
            this.failure = { text: explain(error), retry: () => this.load(cursor) };
        }
        this.isBusy = false;
        this.draw();
    }

    /** Loads the page that begins with one call. `rank` counts the newer calls of the same `order`. */
    loadCall(order, rank) {
        const skip = Math.min(rank, ANSWER_CALLS_MAX - 1);
        return this.load({ order, skip, newer: LATEST, isLinked: skip === rank });
    }

    cancel() {
        this.#running?.abort();
    }

    /** Ends the running search, also in the node. */
    stop() {
        this.cancel();
        this.isBusy = false;
        this.failure = { text: "The search was stopped.", retry: () => this.load(this.#cursor) };
        this.draw();
    }

    loadNewer() {
        return this.load(this.shown.cursor.newer ?? this.shown.cursor);
    }

    /** Skips the pages that have only idle calls, unless the user searches for a text. */
    async loadEarlier(newer = this.shown.cursor, skipped = 0) {
        const last = this.shown.calls.at(-1);
        const { order, at_ms: at } = last;
        const skip = this.#rankOf(last) + 1;
        const omitsCalls = skip + PAGE_CALLS > ANSWER_CALLS_MAX;
        const cursor = { order, skip, at, newer, skipped, omitsCalls, ...omitsCalls && { order: order - 1, skip: 0 } };
        await this.load(cursor);

        const { calls, gaps, expired, has_more: hasMore } = this.shown;
        const isEmpty = calls.every(isIdle) && gaps.every((gap) => gap.newer_calls < skip) && !expired.length && !omitsCalls;
        if (this.shown.cursor === cursor && isEmpty && hasMore && !this.query.find && skipped < SKIPPED_MAX) await this.loadEarlier(newer, skipped + calls.length);
    }

    /** Replaces the shortened values of a call on screen, or sets its `note` to say why that failed. */
    async loadWhole(call) {
        const rank = this.#rankOf(call);
        const query = { ...this.query, since: call.at_ms - 1000, until: call.at_ms + 1000, until_order: call.order, max: rank + 1, full: 1 };
        try {
            const whole = (await get(this.path, query, null, SEARCH_MS_MAX)).calls[rank];
            Object.assign(call, whole, { note: whole ? null : "This call is no longer recorded." });
        } catch (error) {
            call.note = explain(error);
        }
        this.draw();
    }

    /** How many matching calls of the same order are newer than `call`. */
    #rankOf(call) {
        const { calls, cursor } = this.shown;
        const onThisPage = calls.filter(({ order }) => order === call.order).indexOf(call);
        return onThisPage + (call.order === cursor.order ? cursor.skip : 0);
    }

    /** Asks whether there is a new call. This reads only the end of the journal. */
    async poll(signal) {
        if (this.isBusy || this.failure || this.hasNewer || this.query.until != null) return;
        const since = Math.max(this.#knownMs, onBoard(this.#askedMs) - COMMIT_MS_MAX);
        const beginMs = Date.now();
        const { calls } = await get(this.path, { since, max: 1 }, signal);
        this.hasNewer ||= calls[0]?.at_ms > this.#knownMs;
        this.#askedMs = beginMs;
        if (this.hasNewer && !this.isFiltered && !this.shown.calls.length) await this.load();
    }
}
