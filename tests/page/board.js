// A mock node that serves the page and the API of docs/reference/page-api.md for an invented home.
//
// Usage: node tests/page/board.js [DAY] [PORT]
"use strict";

const fs = require("fs");
const http = require("http");
const path = require("path");

const PAGE = path.join(__dirname, "../../src/web/page");
const POLICY = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; frame-ancestors 'none'; base-uri 'none'; form-action 'none'";
const KINDS = { ".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8" };
const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const NO_PRICE = "no price for `off-peak`";

const of = (json) => ({ type: typeof json === "number" ? "io.statefun.types/double" : "fogfun/json", text: JSON.stringify(json), json });
const textOf = (text) => ({ type: "io.statefun.types/string", text });
/** A simpler form of the node's cells. */
const cellOf = ({ table, json, text }) => (table ? "1,000 entries" : typeof json === "number" ? json.toLocaleString("en") : text.replace(/[{}"]/g, "").slice(0, 80));

/** A simpler form of the node's rows, which has whole values. */
function withRow(call) {
    const { method, message, from, causes = [], changes = [], sent = [], cancelled = [], headline, refused, skipped, unread } = call;
    const words = (value) => (value?.text ?? "nothing").slice(0, 80);
    const link = () => ({ link: { ...from, ...causes[0], text: `${from.type.split("/")[1]}/${from.id}` } });
    const changed = ({ name, was, now }) => ({ state: name, line: [{ soft: name }, { plain: was ? ` ${words(was)} → ` : " " }, { strong: words(now) }] });
    const row = {
        message: [{ plain: method ? `${method}(${words(message)})` : words(message) }],
        sender: [{ plain: "from " }, from.type ? link() : { name: from.topic ?? "outside" }],
        changes: changes.filter((change) => !change.is_unchanged).map(changed),
        sent: sent.map(({ to, topic, value, payload }) => [{ soft: "to " }, { strong: topic ?? to }, { plain: ` ${words(payload ?? value)}` }]),
        problems: [headline && `Failed: ${headline}`, refused, skipped, unread].filter(Boolean),
        notes: cancelled.map((token) => `cancelled ${token}`),
    };
    return { ...call, row, causes: causes.map(withRow) };
}
const withRows = (answer) => ({ ...answer, calls: answer.calls.map(withRow) });
const refusal = (status, error, more) => Object.assign(new Error(error), { status, more });

/**
 * The scenarios (`day`): `trouble`, `quiet`, `first` (no message yet), `crowded` (10,000 ids and a table of
 * 10,000 entries), `hostile` (malicious strings), `tangled` (functions that call each other).
 *
 * With `prefix`, the mock serves everything below that path only, as a reverse proxy does.
 */
class Board {
    constructor(day = "trouble", { password = null, prefix = "" } = {}) {
        this.day = day;
        this.password = password;
        this.prefix = prefix;
        this.token = "token-1";
        this.started = Date.now() - 16 * 24 * HOUR;
        /** `type/id → { type, id, every, states, last }`; a test may change it. */
        this.ids = new Map();
        /** The description of each function type that is a class. */
        this.classes = {};
        this.groups = [];
        this.schedules = [];
        this.isOnFlink = false;
        this.listener = null;
        /** The answer of `/v1/sites`, if the node is a hub. */
        this.sites = null;
        /** The test messages that have arrived. */
        this.sent = [];
        /** The `classes` of `/v1/ids`. */
        this.classes = {};
        /** Calls that replace those of the scenario, and the journal's gaps, both newest first. */
        this.journal = null;
        this.gaps = day === "trouble" ? [{ from_ms: Date.now() - 9 * HOUR, to_ms: Date.now() - 8 * HOUR, cause: "the node crashed, was a standby, or could not record its function calls" }] : [];
        /** The parameters of each request for calls. */
        this.searches = [];
        this.settle(day);
        this.server = http.createServer((request, response) => this.answer(request, response));
    }

    async listen(port = 0) {
        await new Promise((resolve) => this.server.listen(port, "127.0.0.1", resolve));
        this.port = this.server.address().port;
        return `http://127.0.0.1:${this.port}${this.prefix}/`;
    }

    async stop() {
        this.server.closeAllConnections();
        await new Promise((resolve) => this.server.close(resolve));
    }

    add(type, id, every, states) {
        this.ids.set(`${type}/${id}`, { type, id, every, states: new Map(Object.entries(states)) });
    }

    settle(day) {
        if (day === "first") return;
        const temperature = (last, count) => ({ statistics: of({ last, mean: last + 0.1, minimum: last - 0.9, maximum: last + 1.3, count }) });
        [["cellar", 3.8], ["garage", 4.6], ["kitchen", 4.9]].forEach(([id, last], i) => this.add("home/fridge", id, 5000, temperature(last, 91_204 - i * 17_311)));
        if (day !== "quiet") this.ids.get("home/fridge/garage").states.set("warm", of({ since: "14:11" }));
        [["attic", 17.2], ["bathroom", 22.4], ["bedroom", 18.1], ["hallway", 18.9], ["kids-room", 20.6], ["kitchen", 21.2], ["living-room", 21.5], ["office", 20.9], ["workshop", 14.3]]
            .forEach(([id, mean]) => this.add("home/thermostat", id, 10_000, { hour: of({ mean, readings: 360 }), silent: of(false) }));
        this.add("home/meter", "house", 1000, { watts: of(1284), tariff: textOf("off-peak") });
        this.add("home/bill", "house", MINUTE, { prices: of(day === "quiet" ? { peak: 0.27, "off-peak": 0.21 } : { peak: 0.27 }), today: of({ kWh: 9.31, euros: 1.87 }) });
        if (day === "trouble") {
            const now = Date.now();
            const message = of({ kWh: 0.021, tariff: "off-peak" });
            this.groups = [
                { key: "bill", reason: NO_PRICE, kind: "function-failed", type: "home/bill", id: "house", topic: null, count: 78, first_ms: now - 78 * MINUTE, last_ms: now - MINUTE / 2, hint: null, newest: message },
                { key: "attic", reason: "`unavailable` is not a number", kind: "not-readable", type: "fogfun/session", id: "home/rooms", topic: "home/attic/temperature", count: 491, first_ms: now - 491 * MINUTE, last_ms: now - MINUTE / 3,
                    hint: "Home Assistant says this when a device is gone. Check its power or battery, then drop these.", newest: textOf("unavailable") },
            ];
        }
        if (day === "crowded") {
            for (let i = 0; i < 10_000; i += 1) this.add("home/sensor", `sensor-${String(i).padStart(5, "0")}`, 1000, { count: of(i) });
            this.ids.get("home/bill/house").states.set("years", { table: Array.from({ length: 10_000 }, (_, i) => ({ key: textOf(`day ${i}`), value: of(i) })) });
        }
        if (day === "hostile") {
            for (const id of HOSTILE) this.add("home/thermostat", id, 10_000, { last: textOf(id), [id.slice(0, 60)]: of({ [id]: id }) });
            this.groups = HOSTILE.map((id, i) => ({ key: id, reason: id, kind: "not-readable", type: "home/thermostat", id, topic: id, count: i + 1, first_ms: Date.now(), last_ms: Date.now(), hint: id, newest: textOf(id) }));
        }
    }

    /** The bill's function fails while it has no price for the tariff of the hour. */
    isMended() {
        return this.day !== "trouble" || "off-peak" in this.ids.get("home/bill/house").states.get("prices").json;
    }

    answer(request, response) {
        if (!request.url.startsWith(`${this.prefix}/`)) return response.writeHead(404).end();
        const target = request.url.slice(this.prefix.length);
        // A prefix stands for Home Assistant's proxy, which decodes the path.
        const url = new URL(this.prefix ? target.replace(/^[^?]*/, decodeURIComponent) : target, "http://board");
        const headers = { "content-security-policy": POLICY, "cache-control": "no-cache" };
        const allowed = !this.password || request.headers.authorization === `Basic ${Buffer.from(this.password).toString("base64")}`;
        if (!allowed) {
            response.writeHead(401, { ...headers, "www-authenticate": "Basic realm=\"FogFun\"", "content-type": "application/json" });
            return response.end("{\"error\": \"a name and a password are needed\"}");
        }
        if (!url.pathname.startsWith("/v1/")) {
            const file = path.join(PAGE, url.pathname === "/" ? "index.html" : path.basename(url.pathname));
            if (!fs.existsSync(file)) return response.writeHead(404).end();
            return response.writeHead(200, { ...headers, "content-type": KINDS[path.extname(file)] }).end(fs.readFileSync(file));
        }
        const parts = [url.pathname.slice("/v1/".length), ...url.searchParams.getAll("path")].join("/").split("/").map(decodeURIComponent);
        let text = "";
        request.on("data", (piece) => { text += piece; });
        request.on("end", () => {
            let [status, body] = [200, null];
            try {
                if (request.method !== "GET" && request.headers["fogfun-token"] !== this.token) throw refusal(403, "the token is an old one");
                body = request.method === "GET" ? this.tell(parts, url.searchParams) : this.change(request.method, parts, JSON.parse(text || "{}"));
            } catch (error) {
                if (!error.status) throw error;
                [status, body] = [error.status, { error: error.message, ...error.more }];
            }
            response.writeHead(status, { ...headers, "content-type": "application/json" }).end(JSON.stringify(body));
        });
    }

    tell([what, namespace, name, id, state], query) {
        const max = Math.min(500, Number(query.get("max") ?? 50));
        const type = `${namespace}/${name}`;
        if (what === "now") return this.now();
        if (what === "me") return { user: null, key_id: null, may_change: true, token: this.token };
        if (what === "sites") return this.sites ?? { summary: "0 of 0 sites are well", sites: [] };
        if (what === "boards") {
            const board = (name, more) => ({ name, is_here: false, serves: false, lacks: 0, away_ms: null, heard_by: [], ...more });
            const others = this.day === "trouble" ? [board("attic-pi", { computes: "4 cores, 85 % busy: home/bill 412/s" }), board("kitchen-pi", { away_ms: 3 * MINUTE })] : [];
            return { boards: [board("cellar-pi", { is_here: true, serves: true }), ...others] };
        }
        if (what === "clients") return { clients: this.listener.clients.map((client) => ({ ...client, subscriptions: [], subscriptions_count: 0 })), next: null };
        if (what === "timers") return { timers: this.timers().slice(0, max), next: null };
        if (what === "ids") return this.list(query, max);
        if (what === "why") return withRows(this.why(namespace ? type : null, id, Object.fromEntries(query)));
        if (what === "state" && state != null) return this.one(type, id, state);
        if (what === "state") return this.whole(type, id);
        if (what === "dead-letters" && namespace == null) return { groups: this.groups.map((group) => ({ headline: group.reason, order: group.last_ms, ...group })), dropped: 0 };
        if (what === "dead-letters") {
            const group = this.groups.find(({ key }) => key === namespace);
            if (!group) throw refusal(404, "no such group");
            return { letters: Array.from({ length: Math.min(max, group.count) }, (_, i) => ({ key: `${group.key}.${i}`, type: group.type, id: group.id, topic: group.topic, from: null, value: group.newest, at_ms: group.last_ms - i * MINUTE, attempts: 5 })), next: null };
        }
        throw refusal(404, "no such question");
    }

    change(method, [what, ...rest], body) {
        if (what === "state" && method === "PUT") {
            const [namespace, name, id, state] = rest;
            const { value } = this.one(`${namespace}/${name}`, id, state);
            if ("was" in body && body.was !== value.text) throw refusal(409, "it has changed meanwhile", { now: value });
            let now;
            try {
                now = value.json === undefined ? { ...value, text: body.text } : { ...value, text: body.text, json: JSON.parse(body.text) };
            } catch {
                throw refusal(400, `“${body.text}” is not JSON: names and words need double quotes`);
            }
            this.ids.get(`${namespace}/${name}/${id}`).states.set(state, now);
            return { was: value, now };
        }
        if (what === "messages" && method === "POST") {
            if (body.type === "io.statefun.types/double" && Number.isNaN(Number(body.text))) throw refusal(400, `\`${body.text}\` is not a valid ${body.type}`);
            this.sent.push({ to: rest, ...body });
            return { count: 1 };
        }
        if (what === "calls" && method === "POST") {
            if (!body.may_create && !this.ids.has(rest.join("/"))) throw refusal(404, "the object has no state");
            if (body.arguments.celsius === "warm") throw refusal(400, "`celsius` must be a number");
            this.sent.push({ to: rest, ...body });
            return { value: textOf(`<b>${body.method}</b>`) };
        }
        if (what === "dead-letters") {
            const key = body.group ?? body.letter.split(".")[0];
            const group = this.groups.find((group) => group.key === key);
            const count = body.group ? group.count : 1;
            if (rest[0] === "drop" || this.isMended()) {
                group.count -= count;
                this.groups = this.groups.filter((group) => group.count);
            } else {
                group.last_ms = Date.now();
            }
            return { count };
        }
        throw refusal(404, "no such thing to change");
    }

    find(type, id) {
        return this.ids.get(`${type}/${id}`) ?? { type, id, every: Infinity, states: new Map() };
    }

    troubleOf({ type, id }) {
        return this.day === "trouble" && type === "home/bill" && id === "house" && !this.isMended() ? "fails" : null;
    }

    lastOf({ every }) {
        return Number.isFinite(every) ? Math.floor(Date.now() / every) * every : null;
    }

    list(query, max) {
        const [type, text] = [query.get("type"), (query.get("shown") ?? "").toLowerCase()];
        const all = [...this.ids.values()].filter((one) => (!type || one.type === type)
            && (!text || one.id.toLowerCase().includes(text) || [...one.states.values()].some((value) => cellOf(value).toLowerCase().includes(text))));
        const { compare } = new Intl.Collator("en", { numeric: true });
        const isExact = ({ id }) => id === query.get("shown");
        const sorted = (one) => (query.get("sort") === "id" ? one.id : one.states.get(query.get("sort"))?.text ?? "");
        const direction = query.get("descending") ? -1 : 1;
        all.sort((a, b) => isExact(b) - isExact(a) || direction * compare(sorted(a), sorted(b)) || compare(a.type, b.type));
        return {
            ids: all.slice(0, max).map((one) => ({ type: one.type, id: one.id, last_ms: this.lastOf(one), trouble: this.troubleOf(one),
                states: [...one.states].map(([name, value]) => ({ name, cell: cellOf(value), ...value.table ? { value: value.table[0].value, entries: 1000 } : { value } })) })),
            next: null,
            matches: all.length,
            classes: this.classes,
            types: [...new Set([...this.ids.values()].map((one) => one.type))],
        };
    }

    one(type, id, name) {
        const value = this.find(type, id).states.get(name);
        if (!value) throw refusal(404, `${type} ${id} has no state ${name}`);
        return value.table ? { name, entries: value.table.slice(0, 500), is_all: false } : { name, value, expires_ms: null };
    }

    whole(type, id) {
        const one = this.find(type, id);
        return { type, id, last_ms: this.lastOf(one), trouble: this.troubleOf(one), states: [...one.states.keys()].map((name) => this.one(type, id, name)),
            timers: this.timers().filter((timer) => timer.type === type && timer.id === id), timers_next: null, waiting: [], waiting_count: 0 };
    }

    timers() {
        if (this.day === "first") return [];
        const now = Date.now();
        const timer = (due, type, id, text) => ({ due_ms: due, type, id, from: `${type}/${id}`, value: textOf(text), token: null });
        return [
            ...(this.day === "quiet" ? [] : [timer(this.started + 16 * 24 * HOUR + 8 * MINUTE, "home/fridge", "garage", "check-warmth")]),
            ...["bathroom", "bedroom", "hallway", "kitchen", "office"].map((id, i) => timer(now + 30 * MINUTE + i, "home/thermostat", id, "silence")),
        ];
    }

    why(type, id, query) {
        this.searches.push(query);
        const { since = 0, until = Infinity, until_order: order = Infinity, find = "", max = 100 } = query;
        const holdsText = ({ from, message, failed }) => [from.topic, message.text, failed].some((text) => text?.toLowerCase().includes(find.toLowerCase()));
        const matches = this.calls(type, id).filter((call) => call.at_ms >= since && call.at_ms <= until && call.order <= order && holdsText(call));
        const calls = matches.slice(0, Math.min(500, max));
        const cut = (value) => (query.full || value.text.length <= 1024 ? value : { type: value.type, text: value.text.slice(0, 1024), is_cut: true });
        return {
            calls: calls.map((call) => ({ ...call, message: cut(call.message) })),
            has_more: matches.length > calls.length,
            gaps: this.gaps.filter((gap) => gap.to_ms >= since && gap.from_ms <= until)
                .map((gap) => ({ ...gap, newer_calls: matches.filter((call) => call.at_ms > gap.to_ms).length }))
                .filter((gap) => gap.newer_calls <= calls.length),
            expired: [],
            series: query.series && id != null ? seriesOf(since ? matches : calls) : [],
            steps: [],
            since_ms: this.day === "first" ? null : this.started,
        };
    }

    calls(type, id) {
        if (this.day === "first") return [];
        const now = Date.now();
        const call = (fields) => ({ times: 1, first_ms: fields.at_ms, order: fields.at_ms, from: { topic: `home/${fields.id}/temperature` }, causes: [], changes: [], sent: [], took_us: 310, attempt: 1, failed: null, headline: fields.failed ?? null, ...fields });
        if (this.journal) return this.journal.map(call);
        const reading = (one, at) => {
            const state = one.states.get("statistics") ?? one.states.get("hour") ?? of({ watts: 1284 });
            const was = of(Object.fromEntries(Object.entries(state.json).map(([name, value]) => [name, name === "maximum" ? value : +(value - (name === "count" ? 1 : 0.1)).toFixed(1)])));
            return call({ type: one.type, id: one.id, at_ms: at, message: of(state.json.last ?? state.json.mean ?? 1), changes: [{ name: "statistics", key: null, was, now: state }], sent: [{ to: "home/statistics", value: state, delay_ms: null }] });
        };
        const bill = () => {
            const from = { type: "home/meter", id: "house" };
            const [before, after] = [of({ kWh: 9.29, euros: 1.86 }), of({ kWh: 9.31, euros: 1.87 })];
            const good = { type: "home/bill", id: "house", from, message: of({ kWh: 0.021, tariff: "peak" }), changes: [{ name: "today", key: null, was: before, now: after }], sent: [{ to: "home/bills", value: textOf("an encoded record"), topic: "home/bill/today", payload: of(1.87), delay_ms: null }] };
            const causes = [{ ...from, at_ms: now - MINUTE / 2, from: { topic: "home/meter/power" }, method: null, message: of(1284) }];
            const failed = { type: "home/bill", id: "house", from, message: of({ kWh: 0.021, tariff: "off-peak" }), at_ms: now - MINUTE / 2, causes, failed: NO_PRICE, attempt: 5 };
            return [
                ...(this.day === "trouble" && this.isMended() ? [call({ ...good, at_ms: now - 1000, message: of({ kWh: 0.021, tariff: "off-peak" }) })] : []),
                ...(this.day === "trouble" ? [call(failed)] : []),
                call({ ...good, at_ms: now - 79 * MINUTE }),
                call({ type: "home/bill", id: "house", from: { ...from, timer: true }, at_ms: now - 14 * HOUR, message: textOf("day-ends"), changes: [{ name: "today", key: null, was: of({ kWh: 14.2, euros: 2.94 }), now: of({ kWh: 0, euros: 0 }) }], sent: [{ to: "home/bills", value: of({ yesterday: 2.94 }), delay_ms: null }] }),
            ];
        };
        const hostile = (id) => call({ type: "home/thermostat", id, from: { topic: id }, at_ms: now, message: textOf(id), changes: [{ name: id, key: textOf(id), was: null, now: textOf(id) }], causes: [{ type: "home/thermostat", id, at_ms: now, from: { topic: id }, method: id, message: textOf(id) }], sent: [{ to: id, topic: id, value: textOf(id), delay_ms: 5000 }], failed: id.length % 2 ? id : null });
        if (this.day === "hostile") return (type ? [id] : HOSTILE).map(hostile);
        if (type === "home/bill") return bill();
        if (type) return this.ids.has(`${type}/${id}`) ? [reading(this.find(type, id), this.lastOf(this.find(type, id)))] : [];
        const recent = [...this.ids.values()].filter((one) => one.type !== "home/bill").slice(0, 500).map((one) => reading(one, this.lastOf(one)));
        return [...bill(), ...recent].sort((a, b) => b.at_ms - a.at_ms);
    }

    now() {
        const now = Date.now();
        const isFirst = this.day === "first";
        const isBroken = !this.isMended();
        const bill = this.groups.find(({ key }) => key === "bill");
        const attic = this.groups.find(({ key }) => key === "attic");
        const needs = [
            isBroken && { kind: "function-fails", halts: false, text: "The bill function fails: no price for `off-peak`", advice: "Fix that, then send its messages again.", since_ms: bill?.first_ms ?? now, link: "why/home/bill/house", command: "fogfun dlq list --type home/bill" },
            !isBroken && bill && { kind: "dead-letter", halts: false, text: "The bill function works again", advice: `${bill.count} messages from before still wait.`, since_ms: null, link: "letters", command: "fogfun dlq list" },
            attic && { kind: "dead-letter", halts: false, text: "home/attic/temperature sends `unavailable`, not a number", advice: "Is the device on?", since_ms: attic.first_ms, link: "letters", command: "fogfun dlq list" },
        ].filter(Boolean).map((need) => ({ ...need, headline: need.text, detail: null }));
        const chance = (t) => Math.abs(Math.sin(t) * 1e4) % 1;
        const moving = (a, b, t) => a + (a / 6) * Math.sin(t / 5e4) * Math.sin(t / 17e4) + b * chance(t);
        const step = this.step ?? 5000;
        const counts = (a, b) => Array.from({ length: 120 }, (_, i) => (isFirst ? 0 : Math.round(moving(a, b, Math.floor(now / step - 119 + i) * step))));
        const place = (key, detail, trouble = null) => ({ key, name: key.slice(key.indexOf(":") + 1), detail: isFirst && key.startsWith("fn:") ? "no ids yet" : detail, trouble });
        const wire = (from, to, aMinute) => ({ from, to, a_minute: isFirst ? 0 : aMinute, total: isFirst ? 0 : Math.floor(((now - this.started) / MINUTE) * aMinute) });
        return {
            board: "cellar-pi", data: "/var/lib/fogfun", version: "0.1.0", time_ms: now, started_ms: this.started,
            headline: isFirst ? "Running, and waiting for a first message" : needs.length ? `Running, but ${needs.length === 1 ? "1 problem needs" : "2 problems need"} attention` : "All is well",
            needs, try: isFirst ? "mosquitto_pub -q 1 -t home/kitchen/temperature -m 21.5" : null,
            rates: { step_ms: step, in: counts(11, 2), out: counts(3, 1) },
            flow: this.day === "tangled" ? tangled(place, wire) : {
                places: [
                    place("in:home/rooms", "home/{room}/temperature", attic ? "1 dead letter" : null), place("in:home/fridges", "home/fridge/{id}/temperature"), place("in:home/power", "home/meter/power"),
                    place("fn:home/thermostat", "9 ids"), place("fn:home/fridge", "3 ids"), place("fn:home/meter", "1 id"), place("fn:home/bill", "1 id", isBroken ? "fails" : bill && `${bill.count} dead letters`),
                    place("out:home/climate", "home/{id}/climate"), place("out:home/alarms", "home/alarms"), place("out:home/statistics", "home/fridge/{id}/statistics"), place("out:home/bills", "home/bill"),
                ],
                wires: [
                    wire("in:home/rooms", "fn:home/thermostat", 49), wire("in:home/fridges", "fn:home/fridge", 36), wire("in:home/power", "fn:home/meter", 60), wire("fn:home/meter", "fn:home/bill", 1),
                    wire("fn:home/thermostat", "out:home/climate", 8), wire("fn:home/thermostat", "out:home/alarms", 0), wire("fn:home/fridge", "out:home/alarms", 0), wire("fn:home/fridge", "out:home/statistics", 36),
                    wire("fn:home/bill", "out:home/bills", isBroken || bill ? 0 : 1),
                ],
            },
            is_on_flink: this.isOnFlink, is_dry_run: false, quiet_letters: [], schedules: this.schedules, listener: this.listener, sites: this.sites?.summary ?? null,
            timers: this.timers().slice(0, 3), timers_count: this.timers().length, waiting_count: 0, results: [], results_count: 0, dead_letters_count: this.groups.reduce((sum, { count }) => sum + count, 0),
            card: { bytes_written: 19.2e9, bytes_a_day: isFirst ? null : 1.2e9, size_bytes: 32e9, free_bytes: 24.3e9 }, memory: { used_bytes: 16e6, max_bytes: 64e6 }, commit: { median_ms: isFirst ? null : 8, longest_ms: isFirst ? null : 31 },
        };
    }
}

/** The numbers that these calls have stored, oldest first. */
function seriesOf(calls) {
    const series = new Map();
    for (const { at_ms: at, changes } of [...calls].reverse()) {
        const fields = changes.flatMap(({ name, now }) => (now == null || typeof now.json === "object" ? Object.entries(now?.json ?? {}) : [[name, now.json]]));
        for (const [name, value] of fields) {
            if (typeof value === "number") series.set(name, [...series.get(name) ?? [], [at, value]]);
        }
    }
    return [...series].map(([name, points]) => ({ name, points }));
}

/** A flow like that of examples/rides: cycles, a wire within a column, and wires that skip columns. */
function tangled(place, wire) {
    const [apps, news] = ["in:rides/apps", "out:rides/news"];
    const functions = ["passenger", "driver", "ride", "cell"].map((name) => `fn:rides/${name}`);
    const [passenger, driver, ride, cell] = functions;
    const wires = [
        [apps, passenger, 48], [apps, driver, 1210], [passenger, ride, 48], [ride, passenger, 96], [ride, cell, 62], [cell, ride, 62],
        [ride, driver, 62], [driver, ride, 110], [driver, cell, 340], [ride, ride, 14], [passenger, news, 96], [driver, news, 62],
    ];
    return {
        places: [place(apps, "city/north/passengers/{id}/requests and 1 more", "12 dead letters"), ...functions.map((key) => place(key, "12 ids")), place(news, "news/{caller.id}")],
        wires: wires.map((one) => wire(...one)),
    };
}

/** Malicious ids: markup, bidirectional overrides, path traversal, excessive length. */
const HOSTILE = ["<img src=x onerror=\"document.title='owned'\">", "kitchen\u202egpj.exe", "a/../b?c#d%2F&e", "javascript:alert(1)", "'\"`", "__proto__", "x".repeat(500), "长".repeat(50), "\u0000\u0007"];

module.exports = { Board, HOSTILE, of, textOf };

if (require.main === module) {
    const [day, port = "8095"] = process.argv.slice(2);
    new Board(day).listen(Number(port)).then((address) => console.log(address));
}
