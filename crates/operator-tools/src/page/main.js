// Starts the parts of the page, and keeps them up to date.

import { offerActions, startActions } from './actions.js';
import { IS_NEIGHBOUR, read } from './api.js';
import { refreshCharts } from './charts.js';
import { showConnected, showDisconnected } from './connection.js';
import { byId } from './elements.js';
import { startLog } from './log.js';
import { repeatWhileVisible } from './polling.js';
import { showStatus, showUnknownState } from './status.js';
import './tools.js';

const REFRESH_MS = 2000;
/** A rate needs two readings, so the second one comes early. */
const SECOND_READING_MS = 1000;

/** Counts the requests for the status, so that a late response does not replace a newer one. */
let statusRequests = 0;
let hasLookedForOwnPage = false;

async function refreshStatus() {
  const request = ++statusRequests;
  try {
    const status = await read('status');
    if (request !== statusRequests) return;
    showStatus(status);
    offerActions(status);
    showConnected();
    if (!hasLookedForOwnPage && !IS_NEIGHBOUR) await linkToOwnPage();
  } catch (error) {
    if (request !== statusRequests) return;
    showUnknownState();
    offerActions(null);
    showDisconnected(error);
  }
}

async function linkToOwnPage() {
  const { endpoints } = await read('../v1');
  byId('own-page').hidden = !endpoints.some((endpoint) => endpoint.path === '/mgmt/v1/page');
  hasLookedForOwnPage = true;
}

if (IS_NEIGHBOUR) {
  byId('pod').href = '../../../../../ui/pod.html';
  byId('neighbour').hidden = false;
  byId('actions').closest('section').hidden = true;
}
startActions(refreshStatus);
repeatWhileVisible(REFRESH_MS, refreshStatus);
repeatWhileVisible(REFRESH_MS, refreshCharts);
setTimeout(refreshCharts, SECOND_READING_MS);
startLog();
