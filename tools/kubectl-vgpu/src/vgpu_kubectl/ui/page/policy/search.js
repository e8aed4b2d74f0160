// Which GPUs a search finds, and how the page's address says so. Pure.
import { given } from './bars.js';

const FILTERS = { free: hasRoom, ill: isIll };

/** Whether a share of the GPU can still be given away. */
export function hasRoom(gpu) {
  const hasMemory = gpu.memory_mib ? given(gpu) < gpu.memory_mib : Boolean(gpu.uuid); // unified memory has no size
  return !isIll(gpu) && hasMemory && given(gpu, 'compute_percent') < gpu.compute_percent;
}

/** Whether the GPU gets no new pods. */
export function isIll(gpu) {
  return Boolean(gpu.taints?.length);
}

/**
 * The nodes with the GPUs that were asked for. `lit` has the parts that the search means, or is null if it means all of a GPU.
 * Each word must be found, in any order: in the names of the node, the GPU and one of its parts.
 */
export function find(nodes, { text, only }) {
  const words = wordsOf(text);
  if (!words.length && !only) return nodes.map(allOf);
  return nodes.map((node) => findIn(node, words, only)).filter((found) => found.gpus.length || found.counted);
}

/** The waiting pods that the search means. */
export function findWaiting(waiting, text) {
  const words = wordsOf(text);
  return waiting.filter((pod) => holds([pod.pod, ...pod.reasons].join(' '), words));
}

/** What the address asks for, such as `?q=notebook&only=free`. */
export function parseAddress(query) {
  const asked = new URLSearchParams(query);
  const only = asked.get('only');
  return { text: asked.get('q') ?? '', only: Object.hasOwn(FILTERS, only) ? only : '' };
}

/** The address that asks for the same. */
export function formatAddress({ text, only }) {
  const asked = new URLSearchParams();
  if (text.trim()) asked.set('q', text.trim());
  if (only) asked.set('only', only);
  return asked.size ? `?${asked}` : '?';
}

function allOf(node) {
  return { node, gpus: node.gpus.map((gpu) => ({ gpu, lit: null })), counted: node.counted };
}

function findIn(node, words, only) {
  const gpus = node.gpus
    .filter((gpu) => !only || FILTERS[only](gpu))
    .map((gpu) => ({ gpu, lit: lit(node, gpu, words) }))
    .filter((found) => found.lit === null || found.lit.size);
  return { node, gpus, counted: isCountedMeant(node, words, only) ? node.counted : undefined };
}

function isCountedMeant({ name, counted }, words, only) {
  if (!counted || only === 'ill' || (only === 'free' && !counted.free)) return false;
  return holds([name, 'nvidia.com/gpu', ...Object.keys(counted.pods)].join(' '), words);
}

function lit(node, gpu, words) {
  const itself = [`${node.name}/${gpu.number}`, gpu.model, gpu.uuid, ...(gpu.taints ?? [])].join(' ');
  if (holds(itself, words)) return null;
  return new Set(gpu.parts.filter((part) => holds([itself, ...part.names, part.claim, ...part.extensions ?? []].join(' '), words)));
}

function wordsOf(text) {
  return text.toLowerCase().split(/\s+/).filter(Boolean);
}

function holds(text, words) {
  const lower = text.toLowerCase();
  return words.every((word) => lower.includes(word));
}
