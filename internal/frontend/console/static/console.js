// Keeps a page of the console up to date. The page works without this script; events.go describes the stream.
"use strict";

const silenceLimit = 15000; // milliseconds without an event after which the connection counts as lost
const retryDelay = 2000; // milliseconds

const live = document.getElementById("live");
const connection = document.getElementById("connection");
const pause = document.getElementById("pause");

let source = null; // the open stream
let timer = 0; // the pending silence timeout or reconnection
let paused = false;
let updated = new Date();

// patchChildren makes the children of an element equal to those of another one. It reuses existing nodes where
// possible, to preserve the focus, scroll positions and a screen reader's position.
function patchChildren(parent, model) {
  const wanted = new Set(Array.from(model.children, (child) => child.id));
  const byID = new Map();
  for (const child of Array.from(parent.children)) {
    if (child.id && wanted.has(child.id)) byID.set(child.id, child);
    else if (child.id) child.remove();
  }
  let at = parent.firstChild;
  for (const next of Array.from(model.childNodes)) {
    const old = next.id ? byID.get(next.id) : at && !at.id ? at : null;
    byID.delete(next.id);
    if (!old || old.nodeName !== next.nodeName) {
      parent.insertBefore(next, at);
      continue;
    }
    if (old === at) at = at.nextSibling;
    else parent.insertBefore(old, at);
    patchNode(old, next);
  }
  while (at) {
    const rest = at.nextSibling;
    at.remove();
    at = rest;
  }
}

function patchNode(node, model) {
  if (node.isEqualNode(model)) return;
  if (node.nodeType !== Node.ELEMENT_NODE) {
    node.nodeValue = model.nodeValue;
    return;
  }
  for (const name of node.getAttributeNames()) {
    if (!model.hasAttribute(name) && name !== "open") node.removeAttribute(name); // keep <details> elements that the user has opened
  }
  for (const { name, value } of model.attributes) {
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
  patchChildren(node, model);
}

function update(html) {
  const model = document.createElement("template");
  model.innerHTML = html; // safe: the server has escaped all client-supplied text
  const focused = document.activeElement;
  patchChildren(live, model.content);
  if (focused !== document.activeElement && focused?.isConnected) focused.focus({ preventScroll: true }); // its row has moved
}

// show displays whether the page is up to date. The text changes only when the state does, because screen readers
// announce each change.
function show(state, text) {
  document.body.dataset.live = state;
  if (connection.textContent !== text) connection.textContent = text;
}

function asOf() {
  return `This is the state of ${updated.toISOString().slice(11, 19)} UTC.`;
}

function disconnect() {
  clearTimeout(timer);
  source?.close();
  source = null;
}

function retry(reason) {
  disconnect();
  show("lost", `${reason} ${asOf()}`);
  timer = setTimeout(connect, retryDelay);
}

function lost() {
  retry("The connection to the node was lost.");
}

function heard() {
  updated = new Date();
  show("on", "Live");
  clearTimeout(timer);
  timer = setTimeout(lost, silenceLimit);
}

// connect opens the stream if the page is visible. Otherwise, it closes the stream to avoid load on the node.
function connect() {
  disconnect();
  if (paused || document.hidden) {
    show("paused", `Paused. ${asOf()}`);
    return;
  }
  source = new EventSource(location.pathname + location.search);
  source.addEventListener("page", (event) => {
    update(event.data);
    heard();
  });
  source.addEventListener("same", heard);
  source.addEventListener("full", () => retry("Too many pages are open on this node."));
  source.addEventListener("end", () => {
    disconnect();
    live.replaceChildren();
    location.replace("/console/signin?" + new URLSearchParams({ next: location.pathname + location.search }));
  });
  source.addEventListener("error", lost);
  timer = setTimeout(lost, silenceLimit);
}

pause.addEventListener("click", () => {
  paused = !paused;
  pause.textContent = paused ? "Resume" : "Pause";
  connect();
});
pause.hidden = false;
document.getElementById("reload").hidden = true;
document.addEventListener("visibilitychange", connect);
connect();
