// The page: what the program behind it tells, as far as the search means it.
import { followArrows } from './arrows.js';
import { follow } from './connection.js';
import { followPointer } from './details.js';
import { arrange, element, write } from './elements.js';
import { drawMap, followMap } from './map.js';
import { drawNodes, nodesNear } from './nodes.js';
import { total, unlisted } from './policy/bars.js';
import { countFree, find, findWaiting, formatAddress, isIll, parseAddress } from './policy/search.js';
import { drawTotals, sizeOf, sizeOfFound } from './totals.js';
import { drawWaiting } from './waiting.js';

const at = (id) => document.getElementById(id);
const asked = parseAddress(location.search);
let cluster = null;

function draw() {
  if (!cluster) return;
  const isSearch = Boolean(asked.text.trim() || asked.only);
  const found = find(cluster.nodes, asked);
  write(at('title'), isSearch ? sizeOfFound(found, cluster.nodes) : sizeOf(cluster.nodes));
  drawTotals(at('totals'), cluster.nodes);
  drawFilters(cluster.nodes);
  drawWaiting(at('waiting'), asked.only ? [] : findWaiting(cluster.waiting, asked.text));
  drawMap(at('map'), isSearch ? [] : found); // what was searched for comes first
  drawNodes(at('nodes'), found);
  at('legend').hidden = !found.length;
  drawNotes(at('notes'), cluster.notes);
  at('empty').hidden = found.length > 0;
  write(at('empty'), cluster.nodes.length ? 'No GPUs match. Try a broader search.' : cluster.empty);
}

function drawNotes(list, notes) {
  list.hidden = !notes.length;
  arrange(list, notes, { key: (note) => note, make: (note) => element('li', {}, note), fill: () => {} });
}

function drawFilters(nodes) {
  const gpus = nodes.flatMap((node) => node.gpus);
  const unhealthy = total(nodes.flatMap(unlisted).map((resource) => resource.unhealthy));
  const counts = { free: total(nodes.map(countFree)), ill: gpus.filter(isIll).length + unhealthy };
  for (const button of at('filters').children) {
    const { only } = button.dataset;
    write(button.lastElementChild, counts[only].toLocaleString('en'));
    button.setAttribute('aria-pressed', String(asked.only === only));
  }
}

function ask(changed) {
  Object.assign(asked, changed);
  history.replaceState(null, '', formatAddress(asked));
  draw();
}

function tell(state, sentence) {
  document.body.dataset.connection = state;
  write(at('connection'), sentence);
}

at('search').value = asked.text;
at('waiting').open = innerWidth > 600; // on a phone the GPUs come first
at('search').addEventListener('input', ({ target }) => ask({ text: target.value }));
at('filters').addEventListener('click', ({ target }) => {
  const only = target.closest('button')?.dataset.only;
  if (only) ask({ only: asked.only === only ? '' : only });
});
addEventListener('keydown', (event) => {
  if (event.key !== '/' || event.target === at('search')) return;
  event.preventDefault();
  at('search').focus();
});
followPointer(at('nodes'));
followArrows(at('nodes'));
followMap(at('map'));
// The key in the address is no longer needed: the browser has it as a cookie now.
history.replaceState(null, '', formatAddress(asked));

follow({
  near: nodesNear,
  changed: (next) => {
    cluster = next;
    draw();
  },
  reached: () => tell(cluster.problem ? 'stale' : 'live', cluster.problem ?? 'live'),
  lost: (reason) => tell('lost', reason),
});
