const [chart, rows, axis, log, keys] = ['chart', 'rows', 'axis', 'log', 'keys'].map(id => document.getElementById(id));
const seconds = (element, name) => Number(element.style.getPropertyValue(name));
const end = seconds(rows, '--end');
const width = () => chart.clientWidth - parseFloat(getComputedStyle(rows).getPropertyValue('--left'));
// Browsers place nothing exactly beyond some million pixels.
const MOST_PIXELS = 4e6;
const SHORTEST_VIEW = 0.02;
let scale = 1;

function drawAxis() {
  const power = 10 ** Math.floor(Math.log10(100 / scale));
  const step = [1, 2, 5, 10].map(factor => factor * power).find(step => step * scale >= 100);
  axis.replaceChildren();
  for (let tick = Math.ceil(chart.scrollLeft / scale / step); tick * step * scale < chart.scrollLeft + width(); tick++) {
    const mark = axis.appendChild(document.createElement('i'));
    mark.style.setProperty('--from', tick * step);
    mark.textContent = `${Number((tick * step).toFixed(4))} s`;
  }
}

function show(middle, length) {
  scale = Math.min(width() / Math.max(Math.min(length, 1.1 * end), SHORTEST_VIEW), MOST_PIXELS / end);
  rows.style.setProperty('--scale', `${scale}px`);
  chart.scrollLeft = middle * scale - width() / 2;
  drawAxis();
}

function showAround(elements) {
  const from = Math.min(...elements.map(it => seconds(it, '--from')));
  const to = Math.max(...elements.map(it => seconds(it, '--to')));
  show((from + to) / 2, 1.5 * (to - from));
}

function pick(key) {
  keys.value = key;
  for (const call of document.querySelectorAll('[data-key]')) {
    call.classList.toggle('aside', key !== '' && call.dataset.key !== key && !call.matches('.named'));
  }
}

const showAll = () => show(end / 2, Infinity);
const zoom = factor => show((chart.scrollLeft + width() / 2) / scale, width() / scale / factor);

function showFailure() {
  const named = [...log.querySelectorAll('.named')];
  if (named.length === 0) return showAll();
  pick(named.at(-1).dataset.key ?? '');
  showAround(named);
  log.scrollTop = named.at(-1).offsetTop - 0.7 * log.clientHeight;
}

for (const key of [...new Set([...log.querySelectorAll('[data-key]')].map(it => it.dataset.key))].sort()) {
  keys.add(new Option(key.slice(0, 60), key));
}
keys.addEventListener('change', () => pick(keys.value));
chart.addEventListener('scroll', drawAxis);
rows.addEventListener('click', event => pick(event.target.closest('[data-key]')?.dataset.key ?? ''));
log.addEventListener('click', event => event.target !== log && showAround([event.target]));
for (const [id, action] of Object.entries({ in: () => zoom(3), out: () => zoom(1 / 3), all: showAll, failure: showFailure })) {
  document.getElementById(id).addEventListener('click', action);
}
showFailure();
