// The nodes, each with its GPUs. Every node has its place and its heading; only those near the window have their bars.
import { keepOneStop } from './arrows.js';
import { arrange, element, write } from './elements.js';
import { fillCounted, fillGpu, makeCounted, makeGpu } from './gpu.js';
import { memory } from './policy/amounts.js';
import { given } from './policy/bars.js';
import { isIll } from './policy/search.js';

const NEAR = '600px 0px';

const shown = new WeakMap();
const near = new Set();
const observer = new IntersectionObserver(follow, { rootMargin: NEAR });

/** Shows the nodes that a search has found. */
export function drawNodes(parent, found) {
  arrange(parent, found, { key: ({ node }) => node.name, make: makeNode, fill: fillNode });
}

/** The names of the nodes that are near the window. */
export function nodesNear() {
  return [...near].map((section) => shown.get(section).node.name);
}

/** Scrolls to a node, and puts the focus there. */
export function goTo(name) {
  const heading = document.getElementById(`node-${name}`);
  heading?.closest('.node').scrollIntoView({ block: 'start' });
  heading?.focus({ preventScroll: true });
}

function makeNode({ node }) {
  const id = `node-${node.name}`;
  const made = element('section', { class: 'node', 'aria-labelledby': id },
    element('header', {},
      element('div', {}, element('h2', { id, tabindex: '-1' }, node.name), element('p'), element('p', { class: 'trouble' })),
      element('span', { class: 'caption', 'aria-hidden': 'true' }, 'compute')),
    element('ul', { class: 'gpus' }));
  observer.observe(made);
  return made;
}

function fillNode(section, found) {
  shown.set(section, found);
  const list = section.lastElementChild;
  write(section.querySelector('p'), summarise(found.node));
  write(section.querySelector('.trouble'), troubles(found.node));
  section.querySelector('.caption').hidden = !found.gpus.length;
  section.style.setProperty('--rows', found.gpus.length + (found.counted ? 1 : 0));
  if (near.has(section)) fillList(section);
}

function fillList(section) {
  const { gpus, counted } = shown.get(section);
  const list = section.lastElementChild;
  const rows = counted ? [...gpus, { counted }] : gpus;
  arrange(list, rows, {
    key: ({ gpu }) => (gpu ? String(gpu.number) : 'counted'),
    make: ({ gpu }) => (gpu ? makeGpu() : makeCounted()),
    fill: (row, one) => (one.gpu ? fillGpu(row, one) : fillCounted(row, one)),
  });
  keepOneStop(list);
}

function summarise({ gpus }) {
  if (!gpus.length) return '';
  const models = new Map();
  for (const { model } of gpus) models.set(model, (models.get(model) ?? 0) + 1);
  const names = [...models].map(([model, number]) => `${number} × ${model.replace(/^NVIDIA /, '') || 'GPU'}`).join(', ');
  const free = gpus.reduce((sum, gpu) => sum + (gpu.taints?.length ? 0 : Math.max(gpu.memory_mib - given(gpu), 0)), 0);
  return `${free ? memory(free) : 'nothing'} free · ${names}`;
}

function troubles({ gpus }) {
  return gpus.filter(isIll).map(({ number, taints }) => `GPU ${number} is unschedulable: ${taints.join(', ')}`).join('; ');
}

function follow(changes) {
  for (const { target, isIntersecting } of changes) {
    if (isIntersecting) {
      near.add(target);
      fillList(target);
    } else if (!target.isConnected || !target.contains(document.activeElement)) {
      near.delete(target);
      arrange(target.lastElementChild, [], {});
    }
    if (!target.isConnected) observer.unobserve(target);
  }
}
