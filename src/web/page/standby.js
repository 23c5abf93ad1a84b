// The first view of a standby: which board is active, and where its page is.

import { boardTable } from "./boards.js";
import { h } from "./dom.js";
import { need } from "./now.js";
import { boardLink, say } from "./words.js";

export default {
    name: "Now",
    command: () => "fogfun status",
    show: (page) => [
        h("h1", say(page.now.headline)),
        !page.lost && h("p.lead", wayToActive(page.boards.find((board) => board.serves && board.away_ms == null))),
        page.now.needs.length > 0 && h("ul.needs", page.now.needs.map((problem) => need({ ...problem, link: null }))),
        !page.lost && boardTable(page.boards),
    ],
};

function wayToActive(active) {
    if (!active) return "No board is active. One takes over as soon as most boards run and reach each other.";
    if (active.page) return ["The objects and their messages are on the page of ", boardLink(active), "."];
    return [`The objects and their messages are on the page of ${active.name}. `, h("code", "fogfun status"), " on that board says how to open it."];
}
