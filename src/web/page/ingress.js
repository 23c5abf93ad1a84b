// Finds a topic on which a record reaches a given id, from the entries of `GET /v1/topics`.

/** The captures and wildcards of a topic, and the captures of an id's template. */
const PLACEHOLDER = /(\{[^}]*\}|(?<=^|\/)[+#](?=\/|$))/;
/** Stands in a level that does not decide the id. */
const ANY_LEVEL = "test";

/**
 * Returns a topic for `id`, or undefined if none is known. `entries` are those of the id's function.
 * `example` is a recent call of that function, or undefined. Its payload is the one to send, so an entry
 * that takes its topic comes first.
 */
export function topicFor(id, entries, example) {
    const recent = example?.from.topic;
    if (recent != null && example.id === id) return recent;

    const fitting = entries.filter(({ topic }) => recent != null && matcherOf(topic).test(recent));
    // The topics of settable fields are declared first, but a record there is no ordinary input.
    const ordinary = entries.filter(({ topic }) => !topic.endsWith("/set"));
    return [...fitting, ...ordinary, ...entries].map((entry) => filled(entry, id)).find((topic) => topic != null);
}

/** Fills an entry's captures so that they make up `id`. Returns null if no topic of the entry gives that id. */
function filled({ topic: pattern, id: template }, id) {
    if (template == null) return null;
    const parts = id.match(expressionOf(template, () => "(.+)"));
    if (!parts) return null;

    const captures = new Map(template.split(PLACEHOLDER).filter(isPlaceholder).map((name, i) => [name, parts[i + 1]]));
    const fill = (part, i) => (isPlaceholder(part, i) ? captures.get(part.replace("...", "")) ?? ANY_LEVEL : part);
    const topic = unshared(pattern).split(PLACEHOLDER).map(fill).join("");
    return matcherOf(pattern).test(topic) && !/[+#]/.test(topic) ? topic : null;
}

/** `split` puts the separators at the odd places. */
const isPlaceholder = (_part, i) => i % 2 === 1;

const unshared = (pattern) => pattern.replace(/^\$share\/[^/]+\//, "");

const matcherOf = (pattern) => expressionOf(unshared(pattern), (name) => (name === "#" || name.endsWith("...}") ? ".*" : "[^/]+"));

/** Makes a regular expression of a text with placeholders. `expand` returns the expression of a placeholder. */
function expressionOf(text, expand) {
    const parts = text.split(PLACEHOLDER).map((part, i) => (isPlaceholder(part, i) ? expand(part) : part.replace(/[$()*+.?[\\\]^{|}]/g, "\\$&")));
    return new RegExp(`^${parts.join("")}$`, "s");
}
