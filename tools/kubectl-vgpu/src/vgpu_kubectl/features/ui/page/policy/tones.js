// Which colour a pod has. Pure. A pod looks the same on every GPU, in every tab and after every start, unless a
// neighbour on the GPU looks the same.

const COLOURS = 8;

/** The CSS classes of the pods of one GPU by their names. A colour repeats only after all others. */
export function tones(names) {
  const chosen = [];
  for (const name of names) {
    const taken = chosen.slice(1 - COLOURS);
    let tone = hash(name) % COLOURS;
    while (taken.includes(tone)) tone = (tone + 1) % COLOURS;
    chosen.push(tone);
  }
  return chosen.map((tone) => `tone-${tone}`);
}

// FNV-1a with the last step of MurmurHash3, since names often differ in the last letter only.
function hash(text) {
  let value = 0x811c9dc5;
  for (let at = 0; at < text.length; at++) value = Math.imul(value ^ text.charCodeAt(at), 0x01000193);
  value = Math.imul(value ^ (value >>> 16), 0x85ebca6b);
  return (value ^ (value >>> 13)) >>> 0;
}
