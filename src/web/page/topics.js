// Labels the places of the flow diagram with their MQTT topics.
//
// An application of classes has one ingress for all its topics, and one egress for each output. So the diagram
// divides an ingress among its functions, and joins the egresses of a function if there are many.

/** The most egresses that each get a row of their own. */
const EGRESSES_APART_MAX = 10;
/** The most topics in the detail of a place. */
const TOPICS_LISTED_MAX = 10;

/** Returns the flow with a `label` for each place that stands for topics. */
export const byTopics = (flow) => joinEgresses(divideIngresses(flow));

/** Functions with equal topics share an input. */
function divideIngresses({ places, wires }) {
    const inputs = new Map();
    const divided = wires.map((wire) => {
        const ingress = places.find(({ key }) => key === wire.from);
        const topics = ingress?.topics?.[wire.to];
        if (!topics) return wire;

        const key = `${ingress.key} ${JSON.stringify(topics)}`;
        inputs.set(key, { key, ...labelOf(settersLast(topics)) });
        return { ...wire, from: key };
    });

    // An ingress keeps a row for what its routers send, and for a trouble, which concerns no single input.
    const sends = (key, along) => along.some(({ from }) => from === key);
    const others = places.filter(({ key, trouble }) => trouble || sends(key, divided) || !sends(key, wires));
    return { places: [...inputs.values(), ...others], wires: divided };
}

/** The topics of settable fields are declared first, but say least about a class. */
const settersLast = (topics) => [...topics].sort((a, b) => a.endsWith("/set") - b.endsWith("/set"));

function joinEgresses({ places, wires }) {
    const egresses = places.filter(({ topic }) => topic);
    const groups = groupBy(egresses, ({ key, trouble }) => {
        if (egresses.length <= EGRESSES_APART_MAX || countsDeadLetters(trouble)) return key;
        const senders = wires.filter(({ to }) => to === key).map(({ from }) => from);
        return JSON.stringify([trouble, senders]);
    });
    const outputs = groups.map((group) => {
        const topics = group.map(({ topic }) => topic);
        const hasSender = wires.some(({ to }) => to === group[0].key);
        return { ...group[0], ...(hasSender ? labelOf(topics) : labelOfUnused(topics)) };
    });

    const outputKeys = new Map(groups.flatMap((group) => group.map(({ key }) => [key, group[0].key])));
    const redirected = wires.map((wire) => ({ ...wire, to: outputKeys.get(wire.to) ?? wire.to }));
    return {
        places: [...places.filter(({ topic }) => !topic), ...outputs],
        wires: groupBy(redirected, ({ from, to }) => `${from} ${to}`).map(joinWires),
    };
}

/** A trouble that begins with a number counts dead letters, which are past failures. */
export const countsDeadLetters = (trouble) => /^\d/.test(trouble);

function joinWires(wires) {
    const sum = (field) => wires.reduce((count, wire) => count + wire[field], 0);
    return { ...wires[0], a_minute: sum("a_minute"), total: sum("total") };
}

/** Topics that lie below one parent are `room/{id}/…`, with their remaining levels as the detail. */
function labelOf(topics) {
    const [first, ...others] = topics;
    if (others.length === 0) return { label: first, detail: null };

    const parent = first.slice(0, first.lastIndexOf("/") + 1);
    if (parent && others.every((topic) => topic.startsWith(parent))) {
        return { label: `${parent}…`, detail: listed(topics.map((topic) => topic.slice(parent.length))) };
    }
    return { label: first, detail: `and ${listed(others)}` };
}

/** The node learns which function sends to an output only from its first result. */
function labelOfUnused(topics) {
    if (topics.length === 1) return { label: topics[0], detail: "an output with no result yet" };
    return { label: `${topics.length} outputs with no result yet`, detail: listed(topics) };
}

function listed(topics) {
    const text = topics.slice(0, TOPICS_LISTED_MAX).join(", ");
    return topics.length > TOPICS_LISTED_MAX ? `${text} and ${topics.length - TOPICS_LISTED_MAX} more` : text;
}

function groupBy(items, keyOf) {
    const groups = new Map();
    for (const item of items) {
        const key = keyOf(item);
        if (!groups.has(key)) groups.set(key, []);
        groups.get(key).push(item);
    }
    return [...groups.values()];
}
