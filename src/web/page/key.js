// The key of a node that has no users. It arrives in the link's fragment, and stays in the storage of this
// origin. Unlike a cookie, that storage is not shared with the host's other ports.
//
// Several nodes may take turns at one address, as through a tunnel. So each key is stored under its id, which
// the node names when it refuses a request.

import { h } from "./dom.js";

let key = null;
/** Whether the node has refused a key since it last accepted one. */
let wasRefused = false;

/** The key that requests carry, or null. */
export const currentKey = () => key;

/** Takes the key from a link, and removes it from the address bar. Returns whether the link had one. */
export function takeKeyFromLink() {
    const [, given] = location.hash.match(/^#key=(\w+)/) ?? [];
    if (!given) return false;
    key = given;
    history.replaceState(null, "", location.pathname + location.search);
    return true;
}

/** Stores a key that the node has accepted. A link with a wrong key therefore replaces no stored one. */
export function storeKey(id, accepted) {
    wasRefused = false;
    try {
        localStorage.setItem(`key ${id}`, accepted);
    } catch {
        // The browser forbids storage, so the key lasts as long as this page.
    }
}

/** Replaces the key `refused` by the stored one with this id. Returns whether there is another key to try. */
export function switchKey(id, refused) {
    // A link may have brought a new key while the request was under way.
    if (key === refused) {
        wasRefused ||= refused !== null;
        key = storedKey(id);
    }
    return key !== null && key !== refused;
}

function storedKey(id) {
    try {
        return localStorage.getItem(`key ${id}`);
    } catch {
        return null;
    }
}

export const howToGetTheLink = () => h("div.locked",
    h("h1", "Open this page with its link"),
    wasRefused && h("p.need", { role: "alert" }, "The node has refused this browser's key. The link may be incomplete, outdated, or that of another node."),
    h("p", "The link has a key that keeps the board's other accounts out. This browser then remembers the key."),
    h("p", h("code", "fogfun dev"), " prints the link. So does each of these commands in a terminal."),
    command("In the application's folder", "fogfun status"),
    command("On a board", "sudo fogfun status"),
    command("On your computer, for a board", "fogfun status --on USER@BOARD"),
    h("p.soft", "If your tunnel uses another port than the link, change the port in the link."));

const command = (place, words) => h("div", h("p.small.soft", place), h("code", words));
