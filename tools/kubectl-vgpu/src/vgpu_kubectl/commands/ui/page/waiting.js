// The pods that wait for a GPU: one line each, which unfolds to all reasons.
import { arrange, element, listMessages, write, writeMessage } from './elements.js';
import { scrollToTop } from './focus.js';
import { count } from './policy/amounts.js';

const FIRST = 5;
const ORDINARY_WORD = /^(?!kubelet|containerd)[a-z]+(?![\w./-]|:\S)/; // a command or a name keeps its case
let all = false;

/** `link` leads to the box, which can be below a thousand nodes. */
export function drawWaiting(box, link, waiting) {
  const [title, list, more] = box.children;
  box.hidden = link.hidden = !waiting.length;
  for (const one of [title, link]) write(one, `${count(waiting.length, 'pod')} ${waiting.length === 1 ? 'is' : 'are'} waiting`);
  arrange(list, all ? waiting : waiting.slice(0, FIRST), { key: ({ pod }) => pod, make: makePod, fill: fillPod });
  more.hidden = waiting.length <= FIRST;
  write(more, all ? 'Show fewer' : `Show all ${waiting.length.toLocaleString('en')}`);
  more.onclick = () => {
    all = !all;
    drawWaiting(box, link, waiting);
  };
  link.onclick = () => {
    box.open = true;
    title.focus({ preventScroll: true });
    scrollToTop(box);
  };
}

function makePod({ pod }) {
  const line = element('summary', {}, element('strong', {}, pod), ' ', element('span'));
  return element('li', {}, element('details', {}, line, element('ul')));
}

function fillPod(item, { reasons }) {
  writeMessage(item.querySelector('span'), reasons[0] ?? '');
  listMessages(item.querySelector('ul'), reasons);
  item.querySelectorAll('li').forEach((line, index) => line.classList.toggle('sentence', ORDINARY_WORD.test([reasons[index]].flat()[0])));
}
