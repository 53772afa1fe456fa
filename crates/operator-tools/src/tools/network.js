// Shows the traffic of listeners and upstream servers, and what the kernel measures of their connections.

import { byId, element, setText, showTable } from './elements.js';
import { bytes, count, microseconds, number } from './format.js';
import { addSection, tableFrame } from './section.js';

const TRAFFIC_COLUMNS = [
  { title: 'Name', text: (entry) => entry.name },
  { title: 'Kind', text: (entry) => entry.kind },
  { title: 'Address', text: (entry) => entry.address ?? '–' },
  numberColumn('Open', 'open'),
  numberColumn('Connections', 'connections'),
  numberColumn('Received', 'bytes_in', bytes),
  numberColumn('Sent', 'bytes_out', bytes),
  numberColumn('Messages in', 'messages_in'),
  numberColumn('Messages out', 'messages_out'),
  numberColumn('Errors', 'errors'),
];

const TCP_COLUMNS = [
  { title: 'Address', text: (group) => group.address },
  { title: 'Kind', text: (group) => group.kind },
  numberColumn('Open', 'connections'),
  numberColumn('Median round trip', 'rtt_us_median', microseconds),
  numberColumn('Slowest round trip', 'rtt_us_max', microseconds),
  numberColumn('Retransmissions', 'retransmits'),
];

addSection({
  id: 'network',
  title: 'Network',
  content: [
    element('p', { id: 'traffic-note', className: 'note' }),
    tableFrame('traffic-table', 'Traffic'),
    element('p', { id: 'tcp-note', className: 'note' }),
    tableFrame('tcp-table', 'Open TCP connections'),
    element('p', { id: 'host-note', className: 'note' }),
  ],
  path: 'network',
  show: showNetwork,
});

function showNetwork({ traffic, tcp, tcp_error: tcpError, host }) {
  const keyOf = (entry) => JSON.stringify([entry.kind, entry.name, entry.address]);
  setText(byId('traffic-note'), traffic.length > 0 ? 'Traffic since the start of the process:' : '');
  showTable(byId('traffic-table'), TRAFFIC_COLUMNS, traffic, keyOf);

  setText(byId('tcp-note'), tcpError ?? 'Open TCP connections, as the kernel measures them:');
  showTable(byId('tcp-table'), TCP_COLUMNS, tcp ?? [], keyOf);

  setText(byId('host-note'), host ? describeHost(host) : '');
}

function describeHost(host) {
  const resent = `${number(host.retransmits)} of ${count(host.segments_sent, 'segment')} were retransmitted`;
  return `All processes in this network: ${resent}, and ${count(host.listen_overflows, 'connection')} found a listen queue full.`;
}

/** A column that shows a dash where the image does not count this field. */
function numberColumn(title, field, format = number) {
  return { title, text: (entry) => (typeof entry[field] === 'number' ? format(entry[field]) : '–'), isNumber: true };
}
