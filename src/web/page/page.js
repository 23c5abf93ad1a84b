// The page's frame: routing, polling and redrawing.

import { get, keepAsking, Refused } from "./api.js";
import { find, h, update } from "./dom.js";
import { asSentence, exactly, number, setClock, setTypes, way, weekdayAndTime, withData, now as boardTime } from "./words.js";
import boards from "./boards.js";
import * as lastChange from "./changes.js";
import ids from "./ids.js";
import { howToGetTheLink, takeKeyFromLink } from "./key.js";
import letters from "./letters.js";
import { clients, programs, retained } from "./details.js";
import now from "./now.js";
import sites from "./sites.js";
import standby from "./standby.js";
import why from "./why.js";

/**
 * A view has a `name`, the equivalent terminal `command`, `ask` to fetch what it needs beyond `page.now`, and
 * `show` to build its elements. The frame calls `show` after each answer, about once a second. It calls
 * the optional `enter` whenever the route changes, with the name of the previous view. A view with
 * `isOffered` has a link only while that returns true.
 */
const VIEWS = { now, sites, ids, why, letters, boards, retained, clients, programs };
const STANDBY_VIEWS = { now: standby, why };
/** The longest pause between polls of the status, so that one slow answer does not freeze the page. */
const NOW_PAUSE_MS_MAX = 5000;

/** The state and actions that all views share. */
const page = {
    /** The last answer of `GET /v1/now`; null before the first. */
    now: null,
    /** `{ headline, advice }` while the node does not answer or refuses this page; otherwise null. */
    lost: null,
    /** Whether the node asks for a key that this browser lacks. */
    needsKey: false,
    /** The route in the URL's fragment: a view, and optionally a function type, an id and parameters. */
    view: "now",
    type: null,
    id: null,
    parameters: new URLSearchParams(),
    /** The node's error for the view's own request, if any. */
    refused: null,
    mayChange: false,
    boards: [],
    isInCluster: false,
    draw,
    /** Writes a view's search into the URL, so that it survives a reload. */
    remember: (parameters) => history.replaceState(null, "", way(page.view, page.type, page.id, parameters)),
    ask: keepAsking(askView),
};
const askNow = keepAsking(async (signal) => {
    try {
        const answer = await get("now", null, signal);
        // Also checked after each outage, because the node may have restarted with other users or boards.
        const isNew = !page.now || page.lost || page.now.is_standby !== answer.is_standby;
        if (isNew) page.mayChange = (await get("me", null, signal)).may_change;
        if (isNew || answer.is_standby) page.boards = (await get("boards", null, signal)).boards;
        page.isInCluster = page.boards.length > 1;
        // The view may be in a long pause after a request that timed out.
        const mustAskAgain = page.lost || answer.is_standby !== page.now?.is_standby;
        page.now = answer;
        if (mustAskAgain) page.ask();
        page.lost = null;
        page.needsKey = false;
        setClock(answer.time_ms);
        setTypes(answer);
    } catch (error) {
        if (signal.aborted) return;
        page.needsKey = Boolean(error.answer?.key_id);
        page.lost = outageOf(error);
    }
    draw();
}, NOW_PAUSE_MS_MAX);

function outageOf(error) {
    const board = page.now?.board ?? location.hostname;
    const age = page.now && ` The data below is from ${exactly(page.now.time_ms)}.`;
    const reconnects = " This page reconnects automatically.";
    if (error.status === 401) {
        const advice = ["They may have changed: reload this page to enter them.", age];
        return { headline: `${board} asks for a user name and password`, advice };
    }
    // The error of a proxy has no explanation by the node.
    if (error.answer?.error) return { headline: `${board} cannot show its status`, advice: [asSentence(error.message), age, reconnects] };
    return { headline: `${board} does not answer`, advice: ["Check its power and network, and that FogFun is running.", age, reconnects] };
}

const offeredViews = () => (page.now?.is_standby ? STANDBY_VIEWS : VIEWS);
const currentView = () => offeredViews()[page.view] ?? standby;

async function askView(signal) {
    try {
        await currentView().ask?.(page, signal);
        await lastChange.ask();
        page.refused = null;
    } catch (error) {
        if (signal.aborted) return;
        // `page.lost` reports all other errors.
        if (error instanceof Refused) page.refused = error.message;
    }
    draw();
}

function draw() {
    const view = currentView();
    const waiting = page.now?.dead_letters_count;
    const offered = Object.entries(offeredViews()).filter(([, { isOffered }]) => isOffered?.(page) ?? true);
    const links = offered.map(([key, { name }]) =>
        h("a", { href: way(key), "aria-current": key === page.view && "page" }, name, key === "letters" && waiting > 0 && h("b", number(waiting))));
    update(find("nav"), h("nav", links));
    update(find("footer"), h("footer", h("span", "In a terminal: ", h("code", withData(view.command(page), page)))));
    document.title = `${view.name} · FogFun`;
    if (!page.now && !page.lost) return;
    if (page.needsKey) return update(find("main"), h("main", howToGetTheLink()));
    if (page.now) update(find("#clock"), h("p", `${page.now.board} · ${weekdayAndTime(boardTime())}`));
    update(find("main"), h("main",
        // The Now view reports an outage in its headline instead.
        page.lost && !(page.now && view === now) && h("p.alarm", { role: "alert", key: "lost" },
            h("strong", `${page.lost.headline}.`), " ", page.lost.advice),
        page.now?.is_dry_run && h("p.said.dry", { key: "dry" },
            h("strong", "This is a dry run."), " Results are only printed, and the state is temporary."),
        !page.lost && page.refused && h("p.alarm", { role: "alert", key: "refused" }, asSentence(page.refused)),
        page.now && view.show(page)));
}

function follow() {
    // The link may belong to another node than the one that this page has shown so far.
    if (takeKeyFromLink()) page.now = null;
    const before = page.view;
    const [route, parameters] = location.hash.slice(1).split("?");
    const [view, namespace, name, id] = route.split("/").map(decode);
    page.view = Object.hasOwn(VIEWS, view) ? view : "now";
    page.type = name ? `${namespace}/${name}` : null;
    page.id = id ?? null;
    page.parameters = new URLSearchParams(parameters);
    page.refused = null;
    lastChange.close();
    VIEWS[page.view].enter?.(page, before);
    draw();
    page.ask();
    // Keeps focus and scroll position if the user chose a row of a list that is still visible.
    const stays = page.view === before && find("main").contains(document.activeElement) && document.activeElement.checkVisibility?.();
    if (stays) return;
    scrollTo(0, 0);
    find("main").focus({ preventScroll: true });
}

function decode(part) {
    try {
        return decodeURIComponent(part);
    } catch {
        return part;
    }
}

addEventListener("hashchange", follow);
addEventListener("resize", draw);
// The key "/" opens the search from any view.
addEventListener("keydown", (event) => {
    if (event.key !== "/" || event.ctrlKey || event.metaKey || event.altKey || /INPUT|TEXTAREA|SELECT/.test(event.target.tagName)) return;
    event.preventDefault();
    if (find("#find")?.checkVisibility?.()) return find("#find").focus();
    // Navigates without waiting for `hashchange`, so that the next keystrokes reach the search field.
    history.pushState(null, "", "#ids");
    follow();
    find("#find")?.focus();
});
follow();
askNow();
