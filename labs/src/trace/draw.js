// Draws the space-time diagram: one lane (column) per node, time running downwards, and messages as arrows.
"use strict";

const SVG = "http://www.w3.org/2000/svg";
const LABEL_WIDTH = 74;
const PILL_WIDTH = 40;
const CELL = 16;
/** Maximum number of log entries drawn in a lane. The state table shows more. */
const CELLS_MAX = 5;
/**
 * An arrow taller than this many pixels is drawn only at its ends unless it is selected, to avoid clutter.
 */
const FALL_MAX = 170;

/** Up to this many rows are all rendered. Longer traces render only the rows near the viewport. */
const ROWS_AT_ONCE = 1500;

/** Creates an SVG element with attributes. Any text is inserted as text, never as markup. */
function svg(name, attributes, parent, text) {
  const node = document.createElementNS(SVG, name);
  for (const [key, value] of Object.entries(attributes)) node.setAttribute(key, value);
  if (text !== undefined) node.textContent = text;
  if (parent) parent.appendChild(node);
  return node;
}

/**
 * Chooses the level of detail for the available width: logs and arrow labels, then no logs, then only roles.
 * If even the time column does not fit, the rows of the event list show the time.
 */
function measure(trace, shown, roomWidth) {
  const nodes = trace.nodes.length;
  const longest = Math.max(3, ...shown.map((event) => event.log.length));
  const plain = LABEL_WIDTH + 25;
  const room = (roomWidth - 86) / nodes;
  const cells = Math.min(longest, Math.floor((room - plain - 8) / CELL), CELLS_MAX);
  if (cells >= 3) return { detail: 2, lane: plain + 8 + cells * CELL, cells, time: 78, words: LABEL_WIDTH };
  if (room >= 62) return { detail: 1, lane: Math.min(room, plain), cells: 0, time: 78, words: room >= plain ? LABEL_WIDTH : 0 };
  return { detail: 0, lane: Math.max(17, Math.min(34, (roomWidth - 6) / nodes)), cells: 0, time: 0, words: 0 };
}

/**
 * Computes the layout: a row for each shown event, with idle periods compressed, and a lane for each node.
 */
function layOut(trace, shown, options, size, heights) {
  const { rows, quiet, height } = layOutRows(shown, heights);
  const at = new Array(trace.events.length).fill(null);
  shown.forEach((event, k) => { at[event.i] = rows[k]; });
  const upTo = new Array(trace.events.length);
  let next = height - 26;
  for (let i = trace.events.length - 1; i >= 0; i -= 1) {
    if (at[i] !== null) next = at[i];
    upTo[i] = next;
  }
  const first = size.time + (size.detail === 0 ? size.lane / 2 + 2 : 34);
  const x = new Map(trace.nodes.map((node, k) => [node, first + k * size.lane]));
  const width = first + (trace.nodes.length - 1) * size.lane + (size.detail === 0 ? size.lane / 2 : size.lane - size.words - 4);
  return { ...size, rows, heights, quiet, at, upTo, x, width, height, shown, causal: options.causal };
}

/** Positions each row below the text of the previous row. */
function layOutRows(shown, heights) {
  const steps = shown.slice(1).map((event, k) => event.at_us - shown[k].at_us).filter((us) => us > 0).sort((a, b) => a - b);
  const usual = steps.length > 0 ? steps[steps.length >> 1] : 1000;
  const idle = Math.max(20000, usual * 6);
  const rows = [];
  const quiet = [];
  let y = 26;
  shown.forEach((event, k) => {
    const passed = k === 0 ? 0 : event.at_us - shown[k - 1].at_us;
    const above = k === 0 ? 0 : heights[k - 1];
    if (passed > idle) {
      quiet.push({ y: y + Math.max(24, above), us: passed });
      y += 28;
    }
    if (k > 0) {
      const room = event.changed || shown[k - 1].changed ? 26 : 20;
      const tight = passed === 0 && event.node === shown[k - 1].node;
      y += Math.max(above, room + (tight ? 0 : Math.min(12, 3 + 2 * Math.log2(1 + passed / 500))));
    }
    rows.push(y);
  });
  return { rows, quiet, height: y + 40 + (heights[heights.length - 1] || 0) };
}

/** Returns the rows to render for a viewport from `top` to `bottom`. */
function rowsNear(place, top, bottom) {
  if (place.rows.length <= ROWS_AT_ONCE) return [0, place.rows.length];
  const from = place.rows.findIndex((y) => y >= top - 3000);
  const to = place.rows.findIndex((y) => y > bottom + 3000);
  return [from < 0 ? place.rows.length : from, to < 0 ? place.rows.length : to];
}

/** Draws the rows `from..to` of the diagram. */
function drawLanes(trace, place, [from, to]) {
  const root = svg("svg", { width: place.width, height: place.height, "aria-hidden": "true", focusable: "false" });
  const top = from === 0 ? 0 : place.rows[from];
  const bottom = to === place.rows.length ? place.height : place.rows[to];
  const inside = (y, z) => z >= top && y <= bottom;
  const defs = svg("defs", {}, root);
  const hatch = svg("pattern", { id: "hatch", width: 6, height: 6, patternUnits: "userSpaceOnUse", patternTransform: "rotate(45)" }, defs);
  svg("line", { x1: 0, y1: 0, x2: 0, y2: 6, class: "hatch" }, hatch);
  drawBands(trace, place, root);
  for (const gap of place.quiet.filter((gap) => inside(gap.y, gap.y))) {
    svg("line", { x1: place.time, x2: place.width, y1: gap.y, y2: gap.y, class: "quiet" }, root);
    if (place.time > 0) svg("text", { x: 6, y: gap.y + 4, class: "quiet-text" }, root, `⋮ ${duration(gap.us)}`);
  }
  for (const node of trace.nodes) drawLifeline(trace, place, node, root);
  const arrows = svg("g", {}, root);
  for (const message of trace.messages.values()) {
    const ends = [message.send, ...message.receives, ...message.losses].filter((i) => i !== null && place.at[i] !== null).map((i) => place.at[i]);
    if (ends.length > 0 && inside(Math.min(...ends), Math.max(...ends))) drawMessage(trace, place, message, arrows);
  }
  for (let k = from; k < to; k += 1) drawEvent(trace, place, place.shown[k], k, root);
  return root;
}

function drawBands(trace, place, root) {
  for (const band of trace.bands) {
    const top = place.upTo[band.from];
    const bottom = band.to === null ? place.height : place.upTo[band.to];
    const half = Math.min(12, place.lane / 2);
    const left = band.node === 0 ? place.time : place.x.get(band.node) - half;
    const width = band.node === 0 ? place.width - place.time : 2 * half;
    svg("rect", { x: left, y: top, width, height: Math.max(2, bottom - top), class: "band" }, root);
  }
}

/**
 * Draws a node's lifeline: thin for a follower, wide for a leader, dotted while the node is down, and a
 * hairline where nothing is shown.
 */
function drawLifeline(trace, place, node, root) {
  const x = place.x.get(node);
  const bottom = place.height - 8;
  const last = place.shown.length > 0 ? place.shown[place.shown.length - 1].i : -1;
  const shownLast = place.causal ? Math.max(-1, ...place.shown.filter((event) => event.node === node).map((event) => event.i)) : last;
  const own = trace.events.filter((event) => event.node === node && event.i <= shownLast);
  const end = place.causal && own.length > 0 ? place.upTo[shownLast] : place.causal && !trace.before.has(node) ? 8 : bottom;
  svg("line", { x1: x, x2: x, y1: end, y2: bottom, class: "life trail" }, root);
  const before = trace.before.get(node);
  if (before) svg("line", { x1: x, x2: x, y1: 8, y2: own.length > 0 ? place.upTo[own[0].i] : end, class: `life ${roleClass(before.role)}` }, root);
  let from = 0;
  while (from < own.length) {
    let to = from + 1;
    while (to < own.length && own[to].role === own[from].role) to += 1;
    const y1 = place.upTo[own[from].i];
    const y2 = to < own.length ? place.upTo[own[to].i] : end;
    if (y2 > y1) svg("line", { x1: x, x2: x, y1, y2, class: `life ${roleClass(own[from].role)}` }, root);
    from = to;
  }
}

function roleClass(role) {
  return { F: "role-f", P: "role-p", C: "role-c", L: "role-l", T: "role-f" }[role] || "down";
}

function drawMessage(trace, place, message, layer) {
  if (!place.x.has(message.from) || !place.x.has(message.to)) return;
  const start = message.send === null ? null : place.at[message.send];
  const words = place.words > 0 ? briefName(message.name) : "";
  const link = { "data-message": String(message.send) };
  let ended = false;
  for (const i of message.receives) {
    if (place.at[i] === null) continue;
    ended = true;
    const to = { x: place.x.get(message.to), y: place.at[i] };
    const x = place.x.get(message.from);
    const from = { x, y: start === null ? Math.max(4, to.y - 18) : start };
    const stop = trace.events[i].newRole ? pillWidth(place) / 2 + 3 : 6;
    const kind = `msg ${family(message.name)}${start === null ? " late" : ""}`;
    if (to.y - from.y > FALL_MAX) drawEnds(from, to, message, kind, layer, link, stop);
    else drawArrow(from, to, words, kind, layer, link, stop);
  }
  if (start === null) return;
  const from = { x: place.x.get(message.from), y: start };
  const right = place.x.get(message.to) > from.x;
  for (const i of message.losses) {
    ended = true;
    const row = place.at[i] === null ? start + 16 : place.at[i];
    // A message that was lost when sent, or much later, gets a short arrow. One lost on arrival gets a full
    // arrow.
    const atOnce = trace.events[i].at_us === trace.events[message.send].at_us || row - start > FALL_MAX;
    const far = atOnce ? Math.max(12, right ? place.lane - 26 : place.words - 10) : Math.abs(place.x.get(message.to) - from.x) - 12;
    const y = atOnce ? Math.min(Math.max(row, start + 8), start + 44) : row;
    const to = { x: from.x + (right ? far : -far), y };
    drawArrow(from, to, words === "" ? "" : `${words} →${message.to}`, `msg lost ${family(message.name)}`, layer, link, 0);
    svg("path", { d: cross(to.x, to.y, 4.5), class: "loss" }, layer);
  }
  if (!ended) {
    const far = Math.min(34, place.lane * 0.7);
    const to = { x: from.x + (right ? far : -far), y: start + 12 };
    drawArrow(from, to, "", `msg late ${family(message.name)}`, layer, link, 1);
  }
}

/**
 * Draws the two ends of a long arrow, each labelled with the other end. The full arrow appears only while it
 * is selected.
 */
function drawEnds(from, to, message, kind, layer, link, stop) {
  const side = Math.sign(to.x - from.x);
  const reach = Math.min(26, Math.abs(to.x - from.x) / 2);
  const group = svg("g", { class: `${kind} far`, ...link }, layer);
  svg("line", { x1: from.x, y1: from.y, x2: to.x, y2: to.y, class: "whole" }, group);
  svg("line", { x1: from.x, y1: from.y, x2: from.x + side * reach, y2: from.y + 9 }, group);
  svg("line", { x1: to.x - side * reach, y1: to.y - 9, x2: to.x - side * stop, y2: to.y - 3 }, group);
  const tip = to.x - side * stop;
  svg("path", { d: `M${tip} ${to.y - 2}L${tip - side * 8} ${to.y - 8}L${tip - side * 8} ${to.y - 1}Z` }, group);
  if (reach < 26) return;
  svg("text", { x: from.x + side * (reach + 12), y: from.y + 13 }, group, `→${message.to}`);
  svg("text", { x: to.x - side * (reach + 12), y: to.y - 8 }, group, `${message.from}→`);
}

function cross(x, y, r) {
  return `M${x - r} ${y - r}L${x + r} ${y + r}M${x - r} ${y + r}L${x + r} ${y - r}`;
}

/** Draws an arrow, with its label in the free strip to the left of a lane, where no log is drawn. */
function drawArrow(from, to, words, kind, layer, link, stop) {
  const angle = Math.atan2(to.y - from.y, to.x - from.x);
  const tip = { x: to.x - stop * Math.cos(angle), y: to.y - stop * Math.sin(angle) };
  const group = svg("g", { class: kind, ...link }, layer);
  svg("line", { x1: from.x, y1: from.y, x2: tip.x, y2: tip.y }, group);
  if (stop > 0) {
    const wing = (turn) => `${tip.x - 8 * Math.cos(angle + turn)} ${tip.y - 8 * Math.sin(angle + turn)}`;
    svg("path", { d: `M${tip.x} ${tip.y}L${wing(0.42)}L${wing(-0.42)}Z` }, group);
  }
  if (words === "") return;
  const right = to.x > from.x;
  const middle = right ? to.x - LABEL_WIDTH / 2 - (stop > 0 ? 6 : 2) : from.x - LABEL_WIDTH / 2 + 2;
  const y = from.y + (to.y - from.y) * ((middle - from.x) / (to.x - from.x));
  const turn = ((right ? angle : angle - Math.PI) * 180) / Math.PI;
  svg("text", { transform: `translate(${middle} ${y - 3.5}) rotate(${turn})` }, group, words);
}

/** Draws an event: its dot, its time, and the changed state (role and term as a badge, the log as cells). */
function drawEvent(trace, place, event, k, root) {
  const y = place.rows[k];
  const before = k > 0 ? place.shown[k - 1] : null;
  if (!before || before.at_us !== event.at_us) {
    if (place.time > 0) svg("text", { x: place.time - 12, y: y + 4, class: "time" }, root, clock(event.at_us));
  }
  if (event.node === 0 || !place.x.has(event.node)) {
    if (event.kind === "Fault") svg("line", { x1: place.time, x2: place.width, y1: y, y2: y, class: "fault-line" }, root);
    return;
  }
  const x = place.x.get(event.node);
  const pill = event.newRole && event.role !== "-";
  const width = pillWidth(place);
  if (pill) drawPill(event, x - width / 2, y, width, root);
  if (!pill || (event.kind === "Start" && place.detail > 0)) drawDot(event, pill ? x - width / 2 - 9 : x, y, root);
  if (place.cells === 0 || (!event.newLog && !(event.newRole && event.last > 0))) return;
  const headBeside = event.kind === "Receive" && place.x.get(event.data.from) > x;
  drawLog(event, place.cells, x + (pill ? (headBeside ? 35 : 25) : 15), y, root);
}

function clock(us) {
  if (us >= 1000000) return `${(us / 1000000).toFixed(4)} s`;
  return `${(us / 1000).toFixed(us % 1000 === 0 ? 0 : 2)} ms`;
}

function drawDot(event, x, y, root) {
  const shapes = {
    Crash: () => svg("path", { d: cross(x, y, 6), class: "dot crash" }, root),
    Start: () => svg("path", { d: `M${x - 6} ${y + 5}L${x} ${y - 7}L${x + 6} ${y + 5}Z`, class: "dot start" }, root),
    Sync: () => svg("rect", { x: x - 4.5, y: y - 4.5, width: 9, height: 9, class: "dot" }, root),
    Tick: () => svg("path", { d: `M${x} ${y - 6}L${x + 6} ${y}L${x} ${y + 6}L${x - 6} ${y}Z`, class: "dot" }, root),
    Report: () => shapes.Tick(),
    Client: () => svg("path", { d: `M${x - 12} ${y - 5}L${x - 3} ${y}L${x - 12} ${y + 5}Z`, class: "dot client" }, root),
    Metadata: () => svg("rect", { x: x - 4.5, y: y - 4.5, width: 9, height: 9, class: "dot send" }, root),
    Lose: () => {},
    Output: () => {},
    Send: () => svg("circle", { cx: x, cy: y, r: 3, class: "dot send" }, root),
    Apply: () => svg("path", { d: `M${x - 6} ${y}L${x - 1.5} ${y + 5}L${x + 7} ${y - 6}`, class: "dot apply" }, root),
    Violation: () => {
      svg("circle", { cx: x, cy: y, r: 10, class: "broken" }, root);
      svg("path", { d: cross(x, y, 4), class: "broken-cross" }, root);
    },
  };
  if (shapes[event.kind]) shapes[event.kind]();
  else svg("circle", { cx: x, cy: y, r: 4, class: "dot" }, root);
}

/** Draws a badge with the role and term, or only the role if the lanes are narrow. */
function pillWidth(place) {
  return place.detail === 0 ? 16 : PILL_WIDTH;
}

function drawPill(event, x, y, width, root) {
  const words = width < PILL_WIDTH ? event.role : event.role === "T" ? event.term : `${event.role} · ${event.term}`;
  svg("rect", { x, y: y - 8, width, height: 16, rx: 8, class: `pill ${roleClass(event.role)}` }, root);
  svg("text", { x: x + width / 2, y: y + 4, class: `pill-text ${roleClass(event.role)}` }, root, words);
}

/**
 * Draws log entries as cells that are coloured and labelled by term: dashed until persisted, underlined once
 * committed.
 */
function drawLog(event, cells, x, y, root) {
  const group = svg("g", { class: "log" }, root);
  if (event.log.length === 0) {
    const words = event.role === "-" ? (event.durable ? `on disk: …${event.durable}` : "") : event.last > 0 ? `…${event.last}` : "empty";
    svg("text", { x: x + 2, y: y + 4, class: "empty" }, group, words);
    return;
  }
  const log = event.log.slice(-cells);
  if (log[0][0] > 1) {
    svg("text", { x: x + 1, y: y + 4, class: "skipped" }, group, "…");
    x += 11;
  }
  svg("rect", { x: x - 1, y: y - 9, width: log.length * CELL + 2, height: 21, class: "under" }, group);
  log.forEach(([index, term], k) => {
    const left = x + k * CELL;
    const fresh = index > event.durable ? " fresh" : "";
    svg("rect", { x: left + 0.5, y: y - 7.5, width: CELL - 1, height: 15, rx: 2, class: `cell term-${term % 8}${fresh}` }, group);
    svg("text", { x: left + CELL / 2, y: y + 4, class: `cell-text${fresh}` }, group, String(term));
    if (index <= event.commit) svg("rect", { x: left, y: y + 8.5, width: CELL, height: 3, class: "commit" }, group);
  });
}
