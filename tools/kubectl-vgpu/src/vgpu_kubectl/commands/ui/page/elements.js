// Elements of the page. What comes from the cluster becomes text here, never HTML.

/** Makes an element with its attributes and children. */
export function element(tag, attributes = {}, ...children) {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}

/** Writes a text where it differs, so that nothing flickers and a selection stays. */
export function write(target, text) {
  if (target.textContent !== text) target.textContent = text;
}

const written = new WeakMap();

/** Writes a message, and returns the target. A message is a text, or an array in which text and code alternate. */
export function writeMessage(target, message) {
  const text = JSON.stringify(message);
  if (written.get(target) !== text) {
    const parts = [message].flat();
    target.replaceChildren(...parts.map((part, index) => (index % 2 ? element('code', {}, part) : part)));
    written.set(target, text);
  }
  return target;
}

/** Gives a list one item for each message. */
export function listMessages(list, messages) {
  arrange(list, messages, { key: JSON.stringify, make: () => element('li'), fill: writeMessage });
}

/** Sets an attribute where it differs. */
export function mark(target, name, value) {
  if (target.getAttribute(name) !== String(value)) target.setAttribute(name, value);
}

const kept = new WeakMap();

/**
 * Gives the parent one child for each item, in their order. A child whose key is still there stays the same element, so it keeps
 * its focus and can change smoothly.
 */
export function arrange(parent, items, { key, make, fill }) {
  const before = kept.get(parent) ?? new Map();
  const now = new Map();
  for (const item of items) {
    let name = key(item);
    while (now.has(name)) name += '+'; // a claim can have the same GPU twice
    now.set(name, [before.get(name)?.[0] ?? make(item), item]);
  }
  for (const [name, [child]] of before) if (!now.has(name)) child.remove();
  const focused = document.activeElement;
  let next = parent.firstChild;
  for (const [child, item] of now.values()) {
    fill(child, item);
    if (child === next) next = next.nextSibling;
    else parent.insertBefore(child, next);
  }
  // Moving an element takes the focus from it.
  if (document.activeElement === document.body && focused !== document.body) focused?.focus({ preventScroll: true });
  kept.set(parent, now);
}
