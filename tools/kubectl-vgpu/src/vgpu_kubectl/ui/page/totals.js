// The cluster in a few numbers.
import { arrange, element, write } from './elements.js';
import { count, memoryOf, percent } from './policy/amounts.js';
import { total, unlisted } from './policy/bars.js';

/** Such as "8 GPUs on 2 nodes". */
export function sizeOf(nodes) {
  return nodes.length ? `${count(countGpus(nodes), unitOf(nodes))} on ${count(nodes.length, 'node')}` : 'GPUs';
}

/** Such as "3 of 8 GPUs". */
export function sizeOfFound(found, nodes) {
  return `${countGpus(found).toLocaleString('en')} of ${count(countGpus(nodes), unitOf(nodes))}`;
}

export function drawTotals(list, nodes) {
  const gpus = nodes.flatMap((node) => node.gpus);
  const memory = sums(gpus, 'given_mib', 'memory_mib');
  const compute = sums(gpus, 'given_percent', 'compute_percent');
  arrange(list, gpus.length ? [
    { word: 'Memory allocated', text: memoryOf(memory.given, memory.whole), ...memory },
    { word: 'Compute allocated', text: percent(compute.given, compute.whole), ...compute },
  ] : [], { key: ({ word }) => word, make: makeTotal, fill: fillTotal });
}

function countGpus(nodes) {
  return total(nodes.map(({ gpus }) => gpus.length)) + total(nodes.flatMap(unlisted).map((one) => one.count + one.unhealthy));
}

/** Replicas and MIG devices are not GPUs, and only a monitor knows how many GPUs they are on. */
function unitOf(nodes) {
  return nodes.flatMap(unlisted).every(({ name }) => name === 'nvidia.com/gpu') ? 'GPU' : 'device';
}

function sums(gpus, given, whole) {
  return { given: total(gpus.map((gpu) => gpu[given])), whole: total(gpus.map((gpu) => gpu[whole])) };
}

function makeTotal({ word }) {
  return element('div', {}, element('dt', {}, word), element('dd'), element('i', { class: 'gauge' }));
}

function fillTotal(item, { text, given: part, whole }) {
  const [, value, gauge] = item.children;
  write(value, text);
  gauge.style.setProperty('--given', percent(part, whole).replace(' ', ''));
}
