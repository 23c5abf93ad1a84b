// The Boards view: which board is active, how far behind each standby is, and what each computes.

import { get } from "./api.js";
import { h } from "./dom.js";
import { boardLink, few, many, sentence, span, withData } from "./words.js";

let boards = null;

export default {
    name: "Boards",
    command: () => "fogfun status --all",
    enter() {
        boards = null;
    },
    async ask(_page, signal) {
        boards = (await get("boards", null, signal)).boards;
    },
    show(page) {
        if (!boards) return h("h1", "Boards");
        if (boards.length === 1) return alone(boards[0], page);
        const heading = h("h1", sentence(few(boards.length, "board")));
        // The last answer says nothing about the present, in which too few boards may be left.
        if (page.lost || page.refused) {
            return [heading, h("p.lead", "This page cannot tell whether another board has taken over. ",
                `Processing stops if fewer than ${few(majority(boards), "board")} are available. Open the page of another board: `,
                boards.filter((board) => !board.is_here).map(({ name }) => name).join(", "), ".")];
        }
        return [heading, h("p.lead", spare(boards)), boardTable(boards)];
    },
};

export const boardTable = (all) => h("section", h("table.boards", h("tbody", all.map(row))));

/** Offers the two ways to protect the state of a single board. */
const alone = ({ name, computes }, page) => [
    h("h1", `One board, ${name}`),
    h("p.lead", "No other board has a copy of the state. There are two ways to survive the loss of its disk."),
    computes && h("p.lead", `Computes: ${computes}`),
    h("section.halves.offers",
        h("div",
            h("h2", "Take a snapshot"),
            h("p", "A snapshot is one file with the whole state. Write it to a USB stick or another computer:"),
            h("pre.type", withData("fogfun snapshot create /mnt/backup", page)),
            h("p", "For a snapshot every hour, start the node with:"),
            h("pre.type", "--snapshots /mnt/backup --every 1h")),
        h("div",
            h("h2", "Run three boards"),
            h("p", "If one fails, another takes over without losing a message. Create a key and copy it to each board:"),
            h("pre.type", "fogfun cluster key cluster.key"),
            h("p", "Then start each node with these options. This board keeps its state."),
            h("pre.type", `--peers ${name},SECOND,THIRD --boards 3 --cluster-key cluster.key`))),
];

const majority = (all) => Math.floor(all.length / 2) + 1;

/** Describes how many more boards may fail before the cluster loses its majority. */
function spare(all) {
    const here = all.filter((board) => board.away_ms == null && !board.keeps_no_copy);
    const more = here.length - majority(all);
    if (more < 0) return "Too few boards are available. Processing continues when a majority is back.";
    if (more === 0) return "If one more board fails, processing stops until a board is back.";
    if (here.every((board) => board.serves || board.cannot_serve)) return "No standby can serve, so processing stops if the active board fails.";
    return `If ${few(more, "board fails", "boards fail")}, the others continue automatically.`;
}

function row(board) {
    const { name, serves, is_here: isHere, lacks, keeps_no_copy: keepsNone, cannot_serve: cannotServe, flaw, away_ms: away, heard_by: others, computes } = board;
    let copy = lacks ? `standby, ${many(lacks, "epoch")} behind` : "standby, up to date";
    if (flaw) copy = flaw;
    if (cannotServe) copy = "standby, cannot serve";
    if (keepsNone) copy = "cannot write to its disk";
    if (serves) copy = "active";
    return h("tr",
        h("td", h("strong", isHere ? name : boardLink(board)), isHere && " (this\u00a0one)"),
        away == null ? h("td", copy, computes && h("div.small.soft", `Computes: ${computes}`)) : h("td", h("span.need", "unreachable"), ` for ${span(away)}${others.length ? `, but ${others.join(" and ")} can reach it` : ""}`));
}
