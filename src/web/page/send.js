// The form that sends a test message to a topic or straight to a function, or that calls a method.

import { OBJECT_MS_MAX, change, get, pathOf } from "./api.js";
import { find, h, onEscape, select, singleClick } from "./dom.js";
import { topicFor } from "./ingress.js";
import { inFull } from "./values.js";
import { asSentence, functionTypes, typeName, way } from "./words.js";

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
/** The node shows an operation's result as a text, which cannot be sent. */
const OPERATION_RESULT = "fogfun.types/operation-result";
const DESTINATIONS = new Map([["topic", "A topic"], ["function", "A function"], ["method", "A method"]]);

/**
 * The open form, or null. `place` is the route at which it was opened, `calls` are recent calls that serve as
 * examples, `topics` are those of the ingresses, and `classes` have the methods. `hasTopic` says whether a
 * topic is known that serves the form. `outcome` is `{ type, id }` after a message was sent, with `value` or
 * `warning` after a call, or `{ error, isNew }` after a failure.
 */
let form = null;

const placeOf = (page) => way("ids", page.type, page.id);

const methodsOf = (type) => form.classes[type]?.methods ?? [];

const chosenMethod = () => methodsOf(form.type).find(({ name }) => name === form.method);

/** The button that opens the form, or the form. On the view of one id, the message goes to that id. */
export function testMessage(page) {
    if (!page.mayChange) return null;
    if (form?.place !== placeOf(page)) {
        const button = h("button.plain.small", { onclick: () => open(page) }, "Send a test message");
        return h("p.send", { key: "send" }, button);
    }
    const submit = (event) => {
        event.preventDefault();
        if (!form.isSending) send(page);
    };
    const close = () => {
        form = null;
        page.draw();
        find(".send button")?.focus();
    };
    const isCall = form.destination === "method";
    return h("form.send", { key: "send", "aria-label": "Test message", onsubmit: submit, onkeydown: onEscape(close) },
        h("div.fields", destinationField(page),
            form.destination === "topic" ? topicField() : page.id == null && addressFields(page),
            form.destination === "function" && typeField(),
            isCall && methodField(page)),
        isCall ? argumentFields() : h("textarea", {
            key: `example ${form.type}`,
            rows: 2,
            value: form.text,
            spellcheck: "false",
            "aria-label": "Message",
            oninput: (event) => { form.text = event.target.value; },
        }),
        h("div.row",
            h("button.main", { "aria-disabled": form.isSending && "true", onclick: singleClick() }, isCall ? "Call" : "Send"),
            h("button", { type: "button", onclick: close }, "Close"),
            h("small.soft", "The message is real: it changes state, and results go out.")),
        h("p.small", { role: "status" }, outcomeOf(form.outcome, page)));
}

function destinationField(page) {
    const types = page.id == null ? functionTypes() : [form.type];
    const withMethods = types.find((type) => methodsOf(type).length > 0);
    const isOffered = { topic: form.hasTopic, function: true, method: withMethods != null };
    const offered = [...DESTINATIONS].filter(([key]) => isOffered[key]);
    if (offered.length === 1) return null;
    const choose = (event) => {
        form.destination = event.target.value;
        form.outcome = null;
        if (form.destination === "method" && !chosenMethod()) chooseType(withMethods, page);
        page.draw();
    };
    return h("label", { key: "destination" }, "Send to",
        select("Send to", form.destination, choose, offered));
}

function methodField(page) {
    const choose = (event) => {
        chooseMethod(event.target.value);
        page.draw();
    };
    return h("label", { key: "method" }, "Method",
        select("Method", form.method, choose, methodsOf(form.type).map(({ name }) => [name, name])));
}

const textField = (label, attributes, set) =>
    h("input", { ...attributes, autocomplete: "off", spellcheck: "false", "aria-label": label, oninput: (event) => set(event.target.value) });

const argumentFields = () => h("div.fields", { key: `arguments ${form.type} ${form.method}` },
    chosenMethod().parameters.map(({ name, is_required: isRequired }) => h("label", name,
        textField(name, { value: form.arguments.get(name), placeholder: !isRequired && "optional" }, (text) => form.arguments.set(name, text)))));

function chooseMethod(name) {
    form.method = name;
    form.arguments = new Map();
    form.outcome = null;
}

const topicField = () => h("label.topic", { key: "topic" }, "Topic",
    textField("Topic", { value: form.topic, required: true }, (text) => { form.topic = text; }));

function addressFields(page) {
    const choose = (event) => {
        chooseType(event.target.value, page);
        page.draw();
    };
    const types = [...new Set([...functionTypes(), form.type])]
        .filter((type) => form.destination !== "method" || methodsOf(type).length > 0);
    return [
        h("label", "Function",
            select("Receiving function", form.type, choose, types.map((type) => [type, typeName(type)]))),
        h("label", "Id",
            textField("Receiving id", { key: `id ${form.type}`, value: form.id, required: true }, (text) => { form.id = text; })),
    ];
}

/** Offers the three formats, and the other types that the function has received lately. */
function typeField() {
    const received = examplesOf(form.type).map(({ message }) => message.type);
    const types = [...new Set([...FORMATS.keys(), ...received])];
    const choose = (event) => { form.valueType = event.target.value; };
    return h("label", "Type",
        select("Type of the message", form.valueType, choose, types.map((type) => [type, FORMATS.get(type) ?? TYPES.get(type) ?? type])));
}

function outcomeOf(outcome, page) {
    if (!outcome) return null;
    const { type, id, value, warning, error, isNew } = outcome;
    if (isNew) {
        return [h("span.need", "This id has no state, so the method was not called. "),
            h("button.plain", { type: "button", onclick: singleClick(() => send(page, id)) }, "Call it anyway")];
    }
    if (error) return h("span.need", asSentence(error));
    const link = h("a", { href: way("why", type, id) }, "See what it did");
    if (warning) return [h("span.need", asSentence(warning), " "), link];
    if (!value) return ["Sent. ", link];
    return value.text === "null" ? ["Done. ", link] : ["Answer: ", h("code", inFull(value)), " ", link];
}

const examplesOf = (type) => form.calls.filter((call) => call.type === type);

const canBeSent = ({ message }) => message.text != null && !message.call && !message.is_cut && message.type !== OPERATION_RESULT;

async function open(page) {
    const place = placeOf(page);
    // The form also works without examples.
    const paths = page.id == null ? ["why"] : [`why/${pathOf(page.type, page.id)}`, "why"];
    const calls = (await Promise.all(paths.map(recentCalls))).flat();
    const { topics } = await get("topics").catch(() => ({ topics: [] }));
    const { classes } = await get("ids", { max: 1 }).catch(() => ({ classes: {} }));
    const type = page.type ?? calls.find(({ from }) => from.topic != null)?.type ?? functionTypes()[0] ?? "";
    form = { place, topics, classes, calls: calls.filter(canBeSent), isSending: false };
    chooseType(type, page);
    form.destination = form.hasTopic ? "topic" : "function";
    page.draw();
    find(".send textarea")?.focus();
}

async function recentCalls(path) {
    const { calls } = await get(path).catch(() => ({ calls: [] }));
    return calls;
}

function chooseType(type, page) {
    form.type = type;
    chooseMethod(methodsOf(type)[0]?.name);
    takeExample(page);
}

/** Fills the form with the function's last record, or else with its last message. */
function takeExample(page) {
    const examples = examplesOf(form.type);
    const records = examples.filter(({ from }) => from.topic != null);
    const example = records.find(({ id }) => id === page.id) ?? records[0] ?? examples[0];
    form.id = page.id ?? example?.id ?? "";
    form.text = example?.message.text ?? "";
    form.valueType = example?.message.type ?? JSON_TYPE;

    const declared = form.topics.filter(({ types }) => types.includes(form.type));
    form.topic = page.id == null
        ? example?.from.topic ?? (declared[0] ?? form.topics[0])?.example
        : topicFor(page.id, declared, example);
    form.hasTopic = form.topics.length > 0 && form.topic != null;
}

/** `confirmedId` is an id without a state that the user wants to call anyway. */
async function send(page, confirmedId) {
    const sent = form;
    const { type, id, text, valueType } = sent;
    sent.isSending = true;
    sent.outcome = null;
    page.draw();
    try {
        if (sent.destination === "method") {
            sent.outcome = await call(id === confirmedId);
        } else if (sent.destination === "topic") {
            sent.outcome = await sendRecord(page);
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

/** Sends to the topic, and returns the outcome. On the view of one id, the node refuses a record for another. */
async function sendRecord({ type, id }) {
    const { topic, text, topics } = form;
    const receiver = id == null ? null : `${type}/${id}`;
    const { count } = await change("POST", "records", { topic, payload: text, receiver });
    if (count) return receiver ? { type, id } : {};
    return { error: `No ingress subscribes to this topic. The topics are ${topics.map((known) => known.topic).join(", ")}.` };
}

/** Calls the chosen method, and returns the outcome. An empty optional argument is left out. */
async function call(mayCreate) {
    const { type, id, method } = form;
    const given = chosenMethod().parameters.filter(({ name, is_required: isRequired }) => isRequired || form.arguments.get(name));
    const texts = Object.fromEntries(given.map(({ name }) => [name, form.arguments.get(name) ?? ""]));
    const body = { method, arguments: texts, may_create: mayCreate };
    try {
        return { type, id, ...await change("POST", `calls/${pathOf(type, id)}`, body, OBJECT_MS_MAX) };
    } catch (error) {
        if (error.status === 404) return { id, isNew: true };
        throw error;
    }
}
