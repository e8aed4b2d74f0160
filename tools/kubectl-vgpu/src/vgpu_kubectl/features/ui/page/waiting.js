// The pods that wait for a GPU, and why.
import { arrange, element, write } from './elements.js';
import { count } from './policy/amounts.js';

const FIRST = 5;
let all = false;

export function drawWaiting(box, waiting) {
  const [title, list, more] = box.children;
  box.hidden = !waiting.length;
  write(title, `${count(waiting.length, 'pod')} ${waiting.length === 1 ? 'is waiting' : 'are waiting'}`);
  arrange(list, all ? waiting : waiting.slice(0, FIRST), {
    key: ({ pod }) => pod,
    make: ({ pod }) => element('li', {}, element('strong', {}, pod), element('ul')),
    fill: (item, { reasons }) => arrange(item.lastElementChild, reasons, {
      key: (reason) => reason,
      make: (reason) => element('li', {}, reason),
      fill: () => {},
    }),
  });
  more.hidden = waiting.length <= FIRST;
  write(more, all ? 'Show fewer' : `Show all ${waiting.length.toLocaleString('en')}`);
  more.onclick = () => {
    all = !all;
    drawWaiting(box, waiting);
  };
}
