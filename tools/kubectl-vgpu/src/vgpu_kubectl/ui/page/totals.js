// The cluster in a few numbers.
import { arrange, element, write } from './elements.js';
import { count, memoryOf, percent } from './policy/amounts.js';
import { given, total } from './policy/bars.js';

/** Such as "8 GPUs on 2 nodes". */
export function sizeOf(nodes) {
  return nodes.length ? `${count(countGpus(nodes), 'GPU')} on ${count(nodes.length, 'node')}` : 'GPUs';
}

/** Such as "3 of 8 GPUs". */
export function sizeOfFound(found, nodes) {
  return `${countGpus(found).toLocaleString('en')} of ${count(countGpus(nodes), 'GPU')}`;
}

export function drawTotals(list, nodes) {
  const gpus = nodes.flatMap((node) => node.gpus);
  const memory = sums(gpus, 'memory_mib');
  const compute = sums(gpus, 'compute_percent');
  arrange(list, gpus.length ? [
    { word: 'Memory allocated', text: memoryOf(memory.given, memory.whole), ...memory },
    { word: 'Compute allocated', text: percent(compute.given, compute.whole), ...compute },
  ] : [], { key: ({ word }) => word, make: makeTotal, fill: fillTotal });
}

function countGpus(nodes) {
  return total(nodes.map(({ gpus, counted }) => gpus.length + (counted?.count ?? 0)));
}

function sums(gpus, field) {
  return { given: total(gpus.map((gpu) => given(gpu, field))), whole: total(gpus.map((gpu) => gpu[field])) };
}

function makeTotal({ word }) {
  return element('div', {}, element('dt', {}, word), element('dd'), element('i', { class: 'gauge' }));
}

function fillTotal(item, { text, given: part, whole }) {
  const [, value, gauge] = item.children;
  write(value, text);
  gauge.style.setProperty('--given', percent(part, whole).replace(' ', ''));
}
