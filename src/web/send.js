// The form that sends a test message to a topic, or straight to a function.

import { change, get, pathOf } from "./api.js";
import { h } from "./dom.js";
import { typeName, way } from "./words.js";

const JSON_TYPE = "fogfun.types/json";
/** The types that an ingress gives its records, by the names of the formats. */
const FORMATS = new Map([
    ["io.statefun.types/double", "Number"],
    ["io.statefun.types/string", "Text"],
    [JSON_TYPE, "JSON"],
]);
/** The other built-in types, which are offered if a function has received them. */
const TYPES = new Map([
    ["io.statefun.types/long", "Whole number"],
    ["io.statefun.types/int", "Whole number of 32 bits"],
    ["io.statefun.types/float", "Number of 32 bits"],
    ["io.statefun.types/bool", "True or false"],
    ["fogfun.types/bytes", "Bytes"],
]);
/** The node shows an operation's result as a sentence, which cannot be sent. */
const OPERATION_RESULT = "fogfun.types/operation-result";

/**
 * The open form, or null. `place` is the route at which it was opened, `calls` are recent calls that serve as
 * examples, `topics` are those of the ingresses, and `outcome` is `{ type, id }` after a message was sent or
 * `{ error }` after a failure.
 */
let form = null;

const placeOf = (page) => way("ids", page.type, page.id);

const functionsOf = (page) =>
    page.now.flow.places.filter(({ key }) => key.startsWith("fn:")).map(({ key }) => key.slice("fn:".length));

/** The button that opens the form, or the form. On the view of one id, the message goes to that id. */
export function testMessage(page) {
    if (!page.mayChange) return null;
    if (form?.place !== placeOf(page)) {
        const button = h("button.plain.small", { onclick: () => open(page) }, "Send a test message");
        return h("p.send", { key: "send" }, button);
    }
    const submit = (event) => {
        event.preventDefault();
        send(page);
    };
    const close = () => {
        form = null;
        page.draw();
        document.querySelector(".send button")?.focus();
    };
    return h("form.send", { key: "send", "aria-label": "Test message", onsubmit: submit },
        h("div.fields", form.topics.length > 0 && destinationField(page),
            form.isRecord ? topicField() : [page.id == null && addressFields(page), typeField()]),
        h("textarea", {
            key: `example ${form.type}`,
            rows: 2,
            value: form.text,
            spellcheck: "false",
            "aria-label": "Message",
            oninput: (event) => { form.text = event.target.value; },
        }),
        h("div.row",
            h("button.main", { disabled: form.isSending }, "Send"),
            h("button", { type: "button", onclick: close }, "Close"),
            h("small.soft", "The message is real: it changes state, and results go out.")),
        h("p.small", { role: "status" }, outcomeOf(form.outcome)));
}

function destinationField(page) {
    const choose = (event) => {
        form.isRecord = event.target.value === "topic";
        page.draw();
    };
    return h("label", { key: "destination" }, "Send to",
        h("select", { "aria-label": "Send to", value: form.isRecord ? "topic" : "function", onchange: choose },
            h("option", { value: "topic" }, "A topic"), h("option", { value: "function" }, "A function")));
}

const topicField = () => h("label.topic", { key: "topic" }, "Topic",
    h("input", {
        value: form.topic,
        required: true,
        autocomplete: "off",
        spellcheck: "false",
        "aria-label": "Topic",
        oninput: (event) => { form.topic = event.target.value; },
    }));

function addressFields(page) {
    const choose = (event) => {
        form.type = event.target.value;
        takeExample(page);
        page.draw();
    };
    const types = [...new Set([...functionsOf(page), form.type])];
    return [
        h("label", "Function",
            h("select", { "aria-label": "Receiving function", value: form.type, onchange: choose },
                types.map((type) => h("option", { value: type }, typeName(type))))),
        h("label", "Id",
            h("input", {
                key: `id ${form.type}`,
                value: form.id,
                required: true,
                autocomplete: "off",
                spellcheck: "false",
                "aria-label": "Receiving id",
                oninput: (event) => { form.id = event.target.value; },
            })),
    ];
}

/** Offers the three formats, and the other types that the function has received lately. */
function typeField() {
    const received = examplesOf(form.type).map(({ message }) => message.type);
    const types = [...new Set([...FORMATS.keys(), ...received])];
    const choose = (event) => { form.valueType = event.target.value; };
    return h("label", "Type",
        h("select", { "aria-label": "Type of the message", value: form.valueType, onchange: choose },
            types.map((type) => h("option", { value: type }, FORMATS.get(type) ?? TYPES.get(type) ?? type))));
}

function outcomeOf(outcome) {
    if (!outcome) return null;
    if (outcome.error) return h("span.need", outcome.error);
    return ["Sent. ", h("a", { href: way("why", outcome.type, outcome.id) }, "See what it did")];
}

const examplesOf = (type) => form.calls.filter((call) => call.type === type);

const canBeSent = ({ message }) => message.text != null && !message.call && !message.is_cut && message.type !== OPERATION_RESULT;

async function open(page) {
    const place = placeOf(page);
    // The form also works without examples.
    const { calls } = await get("why").catch(() => ({ calls: [] }));
    const { topics } = await get("topics").catch(() => ({ topics: [] }));
    const type = page.type ?? calls.find(({ from }) => from.topic != null)?.type ?? functionsOf(page)[0] ?? "";
    form = { place, type, topics, isRecord: topics.length > 0, calls: calls.filter(canBeSent), isSending: false, outcome: null };
    takeExample(page);
    page.draw();
    document.querySelector(".send textarea")?.focus();
}

/** Fills the form with the function's last record, or else with its last message. */
function takeExample(page) {
    const examples = examplesOf(form.type);
    const records = examples.filter(({ from }) => from.topic != null);
    const example = records.find(({ id }) => id === page.id) ?? records[0] ?? examples[0];
    form.id = page.id ?? example?.id ?? "";
    form.text = example?.message.text ?? "";
    const declared = form.topics.find(({ types }) => types.includes(form.type)) ?? form.topics[0];
    const isOwn = example?.from.topic != null && example.id === form.id;
    const filled = declared?.topic.split("{id}").join(form.id || "{id}");
    form.topic = isOwn ? example.from.topic : /[{+#]/.test(filled) ? declared.example : filled;
    form.valueType = example?.message.type ?? JSON_TYPE;
}

async function send(page) {
    const sent = form;
    const { type, id, text, valueType } = sent;
    sent.isSending = true;
    sent.outcome = null;
    page.draw();
    try {
        if (sent.isRecord) {
            const { count } = await change("POST", "records", { topic: sent.topic, payload: text });
            const topics = sent.topics.map(({ topic }) => topic).join(", ");
            sent.outcome = count ? {} : { error: `No ingress subscribes to this topic. The topics are ${topics}.` };
        } else {
            await change("POST", `messages/${pathOf(type, id)}`, { text, type: valueType });
            sent.outcome = { type, id };
        }
        page.ask();
    } catch (error) {
        const isRefused = error.status < 500;
        const unknown = "The board has not confirmed the message. It may have arrived: check before you send it again.";
        sent.outcome = { error: isRefused ? error.message : unknown };
    }
    sent.isSending = false;
    page.draw();
}
