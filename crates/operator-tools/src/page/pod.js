// Shows the level and the findings of each process in the pod, with a link to its web UI.

import { read } from './api.js';
import { showConnected, showDisconnected } from './connection.js';
import { byId, element, setText, showList } from './elements.js';
import { repeatWhileVisible } from './polling.js';

const REFRESH_MS = 2000;
const TONES = { ok: 'good', warning: 'caution', unknown: 'caution', trouble: 'bad' };

async function refresh() {
  try {
    const { host, level, processes } = await read('pod');
    setText(byId('host'), host);
    showSummary(summarize(processes), level);
    showList(byId('processes'), processes, ({ image, admin }) => `${image} ${admin}`, createProcess, updateProcess);
    showConnected();
  } catch (error) {
    showSummary('Unknown', 'unknown');
    showDisconnected(error);
  }
}

function summarize(processes) {
  if (processes.length === 0) return 'No process was found';
  const others = processes.filter((process) => process.level !== 'ok').length;
  if (others === 0) return processes.length === 1 ? '1 process is ok' : `${processes.length} processes are ok`;
  if (processes.length === 1) return 'The only process needs attention';
  return `${others} of ${processes.length} processes ${others === 1 ? 'needs' : 'need'} attention`;
}

function showSummary(text, level) {
  setText(byId('state'), text);
  byId('state').dataset.tone = TONES[level];
  document.title = `Pod: ${text}`;
}

function createProcess({ admin }) {
  const heading = element('p', {}, element('strong'), element('a'), element('span', { className: 'note' }, admin));
  return element('li', { className: 'card' }, heading, element('ul', { className: 'plain' }));
}

function updateProcess(card, { image, subject, level, findings, page }) {
  const [badge, link] = card.firstChild.children;
  card.dataset.level = level;
  setText(badge, level);
  badge.dataset.tone = TONES[level];
  setText(link, subject ? `${image} (${subject})` : image);
  if (page) link.href = `../${page}`;
  else link.removeAttribute('href');
  showList(card.lastChild, findings, (finding) => String(findings.indexOf(finding)), createFinding, updateFinding);
}

function createFinding() {
  return element('li', {}, element('strong'), element('div'));
}

function updateFinding(item, { name, cause, remedy }) {
  setText(item.firstChild, `${name}: ${cause}`);
  setText(item.lastChild, `Remedy: ${remedy}`);
}

repeatWhileVisible(REFRESH_MS, refresh);
