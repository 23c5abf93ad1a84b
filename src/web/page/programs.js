// The Programs view: the last lines that each process has printed.

import { get } from "./api.js";
import { h } from "./dom.js";

let programs = null;

export default {
    name: "Programs",
    command: () => "fogfun status --all",
    isOffered: () => false,
    async ask(_page, signal) {
        ({ programs } = await get("programs", null, signal));
    },
    show: (page) => [
        h("h1", "What the programs have printed"),
        !page.refused && programs?.map(({ name, state, lines }) => h("section",
            h("h2", name, " ", h("small.soft", state)),
            lines.length ? h("pre.lines", lines.join("\n")) : h("p.soft", "Nothing so far."))),
    ],
};
