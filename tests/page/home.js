// Runs the classes of home/app.py on a real node. Needs pip's `fogfun` and `mosquitto_pub` in PATH.
"use strict";

const { execFileSync, spawn } = require("child_process");
const { once } = require("events");
const fs = require("fs");
const os = require("os");
const path = require("path");
const { setTimeout: sleep } = require("timers/promises");
const { freePort } = require("./ports");

const ROOMS = ["kitchen", "hall", "bath", "study", "attic"];
const DOORS = ["front", "back", "garage"];
/** With these, the home has 15 classes. */
const MACHINES = ["pump", "fan", "dryer", "washer", "charger", "inverter", "freezer", "oven", "sauna", "lift", "press", "mill"];

/**
 * Sends readings for `seconds`. Then it calls `look` with the page's address, a function that publishes, and
 * `{ data, client, key }`: the data directory, the options with which Mosquitto's clients reach the node, and
 * the page's key.
 */
async function withHome({ machines, seconds, module = "module.yaml" }, look) {
    const data = fs.mkdtempSync(path.join(os.tmpdir(), "fogfun-home-"));
    const port = await freePort();
    const page = await freePort();
    const node = spawn("fogfun", ["run", module, "--data", data, "--page", page], {
        cwd: path.join(__dirname, "home"),
        env: { ...process.env, PORT: port, MACHINES: machines.join(" ") },
        stdio: "inherit",
    });
    const exited = once(node, "exit");
    const address = `http://127.0.0.1:${page}/`;
    const client = ["-h", "127.0.0.1", "-p", port, "-q", "1"];
    const publish = (topic, text, ...options) => execFileSync("mosquitto_pub", [...client, "-t", topic, "-m", text, ...options]);

    try {
        while (node.exitCode === null && !await isListening(address, data)) await sleep(500);
        for (const machine of machines) publish(`tele/${machine}/main`, "800");
        await sendReadings(publish, seconds);
        await look(address, publish, { data, client, key: keyOf(data) });
    } finally {
        node.kill();
        await exited;
        fs.rmSync(data, { recursive: true });
    }
}

const keyOf = (data) => fs.readFileSync(path.join(data, "page-key"), "utf8").trim();

async function isListening(address, data) {
    try {
        const answer = await fetch(`${address}v1/now`, { headers: { "fogfun-key": keyOf(data) } });
        return (await answer.json()).listener;
    } catch {
        return false;
    }
}

async function sendReadings(publish, seconds) {
    const anyOf = (choices) => choices[Math.floor(Math.random() * choices.length)];
    const end = Date.now() + 1000 * seconds;
    while (Date.now() < end) {
        publish(`zigbee2mqtt/${anyOf(ROOMS)}`, JSON.stringify({ temperature: anyOf([19.5, 20, 20, 20, 20, 20, 20.5]) }));
        if (Math.random() < 0.3) publish(`door/${anyOf(DOORS)}`, anyOf(["open", "closed"]));
        await sleep(500);
    }
}

module.exports = { MACHINES, withHome };
