// Builds elements without parsing markup, so untrusted strings (ids, topics, values) can only become text.

const HANDLERS = ["onclick", "oninput", "onchange", "onkeydown", "onsubmit"];

/**
 * Creates an element with classes, optional attributes and children: `h("p.soft", { role: "status" }, "12
 * ids", link)`.
 *
 * A child is a node, a string, a number or an array of these; null and false are skipped. An `on…` handler
 * must find elements through its event, because `update` may keep older elements. `key` identifies an element
 * among its siblings.
 */
export const h = (name, ...rest) => fill((tag) => document.createElement(tag), name, rest);

/** Like `h`, but creates an SVG element. */
export const svg = (name, ...rest) => fill((tag) => document.createElementNS("http://www.w3.org/2000/svg", tag), name, rest);

export const find = (selector) => document.querySelector(selector);

/**
 * Makes the click handler of a button that changes data. It ignores the second click of a double click, which
 * would repeat the change, or hit the button that has moved into its place.
 */
export const singleClick = (handler) => (event) => (event.detail > 1 ? event.preventDefault() : handler?.());

export const onEscape = (close) => (event) => event.key === "Escape" && !event.isComposing ? close() : undefined;

export const searchField = (key, label, value, oninput, ...more) => h("div.find", { key, role: "search" },
    h("input", { id: "find", type: "search", placeholder: label, "aria-label": label, value, autocomplete: "off", spellcheck: "false", oninput }),
    more);

export const select = (label, value, onchange, options) =>
    h("select", { "aria-label": label, value, onchange }, options.map(([key, text]) => h("option", { value: key }, text)));

function fill(create, name, rest) {
    const hasAttributes = rest[0] && Object.getPrototypeOf(rest[0]) === Object.prototype;
    const [attributes, children] = hasAttributes ? [rest[0], rest.slice(1)] : [{}, rest];
    const [tag, ...classes] = name.split(".");
    const element = create(tag);
    if (classes.length) element.setAttribute("class", classes.join(" "));
    for (const [name, value] of Object.entries(attributes)) {
        if (name === "key" || HANDLERS.includes(name)) element[name] = value;
        else if (name !== "value" && value != null && value !== false) element.setAttribute(name, value === true ? "" : visible(String(value)));
    }
    for (const child of children.flat(Infinity)) {
        if (child == null || child === false || child === "") continue;
        element.append(child instanceof Node ? child : visible(String(child)));
    }
    // Set last, because a select needs its options first. Not escaped, because the user may save it again.
    if (attributes.value != null) element.value = attributes.value;
    return element;
}

/** Escapes invisible and bidirectional control characters, so that one id cannot look like another. */
export const visible = (text) =>
    text.replace(/[^\P{Cf}\u200c\u200d]|[^\P{Cc}\n\t]|[\u2028\u2029]/gu, (c) => `\\u{${c.codePointAt(0).toString(16)}}`);

/**
 * Patches the children of `old` to match those of `next`. Focus, selection, open rows and typed text survive:
 * `open` and the value of a text field are taken from `next` only for new elements.
 */
export function update(old, next) {
    const wanted = [...next.childNodes];
    const keys = new Set(wanted.map((child) => child.key).filter((key) => key != null));
    const known = new Map();
    for (const child of [...old.childNodes]) {
        if (child.key == null) continue;
        if (keys.has(child.key)) known.set(child.key, child);
        else child.remove();
    }
    let at = old.firstChild;
    for (const child of wanted) {
        const same = child.key == null ? at : known.get(child.key);
        if (!same || same.nodeName !== child.nodeName || same.key !== child.key) {
            old.insertBefore(child, at);
            continue;
        }
        if (same === at) at = at.nextSibling;
        else old.insertBefore(same, at);
        become(same, child);
    }
    while (at) {
        const after = at.nextSibling;
        at.remove();
        at = after;
    }
}

function become(old, next) {
    if (old.nodeType === Node.TEXT_NODE) {
        if (old.data !== next.data) old.data = next.data;
        return;
    }
    for (const { name, value } of [...next.attributes]) {
        if (name !== "open" && old.getAttribute(name) !== value) old.setAttribute(name, value);
    }
    for (const { name } of [...old.attributes]) {
        if (name !== "open" && !next.hasAttribute(name)) old.removeAttribute(name);
    }
    for (const handler of HANDLERS) {
        if (old[handler] !== next[handler]) old[handler] = next[handler];
    }
    update(old, next);
    if (old.nodeName === "SELECT" && old.value !== next.value) old.value = next.value;
}
