// Filters the GPUs by a search, and converts between a search and the page's URL. Pure.
import { total } from './bars.js';

const FILTERS = { free: hasRoom, unhealthy: isUnhealthy, idle: (gpu) => gpu.parts.some((part) => part.idle_s) };
const NAMESPACED_NAME = /(?<![\w./-])[a-z0-9-]+\/[\w.-]+/g; // the prefix of a resource, such as nvidia.com, has a dot

/** Whether a new pod can get a part of the GPU. */
function hasRoom(gpu) {
  return gpu.has_room;
}

/** How many devices of a node new pods can get. A GPU without room can still have free replicas. */
export function countFree({ gpus, resources }) {
  const free = (isListed) => total(resources.filter((one) => one.is_listed === isListed).map((one) => one.free));
  return Math.max(gpus.filter(hasRoom).length, free(true)) + free(false);
}

/** Whether the GPU gets no new pods. */
export function isUnhealthy(gpu) {
  return Boolean(gpu.taints?.length);
}

/**
 * Returns the nodes with the matching GPUs. `lit` has the matching parts, or is null if the whole GPU matches.
 * Each word must occur, in any order, in the names of the node, the GPU and one of its parts. A word that ends in a slash
 * matches a whole namespace or node. `meant` returns whether one pod of a device plugin's resource matches.
 */
export function find(nodes, { text, only }) {
  const words = wordsOf(text);
  if (!words.length && !only) return nodes.map(allOf);
  return nodes.map((node) => findIn(node, words, only)).filter((found) => found.gpus.length || found.resources.length);
}

/**
 * Returns the waiting pods that match the search, by their name or their cause, but not by the other pods that a cause names.
 * So a word that occurs in the name of any pod of the page, waiting or with one of the `shares`, matches only names.
 */
export function findWaiting(waiting, text, shares = []) {
  const words = wordsOf(text);
  if (!words.length) return waiting;
  const names = [...waiting.map(({ pod }) => pod), ...shares.flatMap(({ part }) => part.names)].join(' ');
  const ofNames = words.filter((word) => holds(names, [word]));
  return waiting.filter(({ pod, reasons }) => holds(pod, ofNames) && holds(`${pod} ${reasons.map((reason) => [reason].flat().join('')).join(' ').replace(NAMESPACED_NAME, '')}`, words));
}

/** The namespaces that the search names. */
export function findNamespaces(namespaces, text) {
  const words = wordsOf(text);
  return namespaces.filter(({ name }) => holds(`${name}/`, words));
}

/** Parses the search in a URL, such as `?q=notebook&only=free`. */
export function parseAddress(query) {
  const asked = new URLSearchParams(query);
  const only = asked.get('only');
  return {
    text: asked.get('q') ?? '',
    only: Object.hasOwn(FILTERS, only) ? only : '',
    view: asked.get('view') === 'pods' ? 'pods' : 'gpus',
    sort: asked.get('sort') === 'free' ? 'free' : '',
  };
}

/** Returns the URL of a search. */
export function formatAddress({ text, only, view, sort }) {
  const asked = new URLSearchParams();
  if (text.trim()) asked.set('q', text.trim());
  if (only) asked.set('only', only);
  if (view === 'pods') asked.set('view', view);
  if (sort) asked.set('sort', sort);
  return asked.size ? `?${asked}` : '?';
}

function allOf(node) {
  return { node, gpus: node.gpus.map((gpu) => ({ gpu, lit: null })), resources: node.resources };
}

function findIn(node, words, only) {
  const gpus = node.gpus
    .filter((gpu) => !only || FILTERS[only](gpu))
    .map((gpu) => ({ gpu, lit: lit(node, gpu, words, only) }))
    .filter((found) => found.lit === null || found.lit.size);
  const meant = (resource, pod) => holds([node.name, resource.name, pod].join(' '), words);
  return { node, gpus, meant, resources: node.resources.filter((one) => isResourceMeant(node, one, words, only)) };
}

function isResourceMeant(node, { name, free, unhealthy, pods }, words, only) {
  if (only === 'idle' || (only === 'unhealthy' && !unhealthy) || (only === 'free' && !free)) return false;
  return holds([node.name, name, ...Object.keys(pods)].join(' '), words);
}

function lit(node, gpu, words, only) {
  const itself = [`${node.name}/${gpu.number}`, gpu.model, gpu.uuid, ...(gpu.taints ?? [])].join(' ');
  if (only !== 'idle' && holds(itself, words)) return null;
  const namesOf = (part) => [itself, ...part.names, part.claim, part.resource, ...part.extensions ?? []].join(' ');
  return new Set(gpu.parts.filter((part) => (only !== 'idle' || part.idle_s) && holds(namesOf(part), words)));
}

function wordsOf(text) {
  return text.toLowerCase().split(/\s+/).filter(Boolean);
}

function holds(text, words) {
  const lower = ` ${text.toLowerCase()}`;
  return words.every((word) => lower.includes(word.endsWith('/') ? ` ${word}` : word));
}
