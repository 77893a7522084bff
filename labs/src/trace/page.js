// The page around the diagram: the violations, the event list, its address and search, and keyboard shortcuts.
"use strict";

const query = new URLSearchParams(location.search);
const whole = JSON.parse(document.getElementById("trace").textContent);
/** Whether the page asks for the wrong step. It then shows every event. */
const isQuestion = whole.question !== undefined;
/** The transaction and the key that the view of transactions shows, or null if a region is shown. */
const filter = transactionFilter(whole, query);
const trace = readTrace(filter ? ofTransactions(whole, filter) : ofRegion(whole, Number(query.get("region")) || regionOfAddress()));
/** Clients exchange no messages, so the view of transactions has no causal past. */
const hasCausalPast = trace.violations.length > 0 && !filter;
/** A question about the clients' requests leaves out what the peers do. */
const showsPeers = !filter && (!isQuestion || trace.messages.size > 0);
/** A hunt names no rule. Its harm appears long after its cause, and often on another node. */
const isHunt = trace.findings[0]?.rule === "";
const options = { idle: isQuestion, causal: hasCausalPast && !isHunt, target: trace.violations[0], selected: null, search: "" };
/**
 * Minimum width of the event list, and width of the state panel. The panel docks at the bottom if the lanes
 * need its space.
 */
const LIST_WIDTH = 300;
const ASIDE_WIDTH = 330;
/** The share of the window's height that the docked panel has. `page.css` has the same number. */
const DOCKED_SHARE = 0.34;
/** Height of a line of text in the list. */
const LINE = 18;

let shown = [];
let place = null;
let cursor = 0;
/** The rows that are currently rendered. */
let drawn = [0, 0];
/** Whether a key repeats. Browsers refuse to change the address that often. */
let isKeyHeld = false;

/** Returns the region of the event that the address names, or 0. */
function regionOfAddress() {
  return whole.events.find(({ number }) => `#e${number}` === location.hash)?.region ?? 0;
}

/** Creates an HTML element. String children are inserted as text, never as markup. */
function el(name, attributes, ...children) {
  const node = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (key === "onclick") node.addEventListener("click", value);
    else if (value !== null) node.setAttribute(key, value);
  }
  node.append(...children);
  return node;
}

const byId = (id) => document.getElementById(id);

/** Returns the name of a lane: a store or peer, or a client in the view of transactions. */
function laneName(node) {
  if (node === 0) return filter ? "no client" : "surroundings";
  return `${filter ? "c" : "n"}${node}`;
}

/** Returns the letter of a node's role in `state`, or the reason why it has none. */
function roleWords(state) {
  if (state && state.role !== "-") return state.role;
  return state?.isDown === false ? "no peer" : "down";
}

function badge(event) {
  if (filter) return el("span", { class: `badge ${event && event.role === "T" ? "" : "down"}` }, event && event.role === "T" ? event.term : "idle");
  const role = event ? event.role : "-";
  return el("span", { class: `badge ${roleClass(role)}`, title: role === "-" ? null : ROLE_NAMES[role] }, roleWords(event));
}

/** Renders a node's log as cells with their indexes above, and a text alternative for screen readers. */
function logCells(event) {
  const words = event.log.map(([index, term]) => `${index} of term ${term}`).join(", ");
  const strip = el("span", { class: "strip", role: "img", "aria-label": words === "" ? "log is empty" : `log ends with ${words}` });
  if (event.log.length > 0 && event.log[0][0] > 1) strip.append(el("span", { class: "skipped" }, "…"));
  for (const [index, term] of event.log) {
    const fresh = index > event.durable ? " fresh" : "";
    const committed = index <= event.commit ? " committed" : "";
    strip.append(el("span", { class: `slot${committed}` }, el("i", {}, String(index)), el("b", { class: `term-${term % 8}${fresh}` }, String(term))));
  }
  if (event.log.length === 0) strip.append(el("span", { class: "faint" }, event.last > 0 ? `… ${event.last}` : "empty"));
  return strip;
}

function showQuestion() {
  document.body.classList.add("question");
  byId("question").hidden = false;
  const legend = showsPeers ? ["The network may lose, delay and duplicate messages. 3@2 is the entry with index 3 and term 2, and “disk” is the last index that is on disk."] : [];
  byId("notes").textContent = [...whole.question, ...legend, "The keys j and k move through the steps."].join(" ");
}

function showFindings() {
  const box = byId("findings");
  if (trace.findings.length === 0) {
    box.append(el("p", { class: "fine" }, "No rule was violated in this run."));
    return;
  }
  trace.findings.forEach((finding, k) => box.append(findingCard(finding, k)));
}

function findingCard(finding, k) {
  const request = filter && k === 0 ? violatingRequest(trace, finding.seen) : namedResponse(trace.events, finding.seen)?.i;
  const event = request === undefined ? trace.violations.find((i) => trace.events[i].data.finding === k) : request;
  const mild = finding.strength === "should";
  const kind = mild ? "probable cause" : `${finding.strength} broken`;
  const where = finding.node === 0 ? "" : ` by n${finding.node}`;
  const head = el("h2", {}, el("span", { class: "rule" }, finding.rule), ` ${finding.title}`, el("small", {}, ` ${kind}${where}`));
  const rows = el("dl", {});
  const row = (name, text, extra) => text && rows.append(el("dt", {}, name), el("dd", { class: extra || "" }, text));
  row("promised", finding.promised);
  row("seen", finding.seen, "seen");
  row("risk", finding.why);
  row("read", finding.section);
  const card = el("article", { class: mild ? "finding mild" : "finding" }, head, rows);
  if (event !== undefined) {
    card.append(el("a", { href: `#${trace.events[event].address}`, class: "goto", onclick: (click) => { click.preventDefault(); goTo(event); } }, `Go to the event (${clock(trace.events[event].at_us)})`));
  }
  return card;
}

const ICONS = { Start: "▲", Crash: "✗", Tick: "◆", Report: "◆", Send: "○", Receive: "●", Lose: "✗", Client: "▶", Sync: "■", Apply: "✓", Metadata: "□", Transaction: "◈", Output: "│", Fault: "ϟ", Violation: "✗" };

/** Describes an event. For a lost message, the description names the message. */
function wordsOf(event) {
  if (isQuestion) return [`${event.number}. ${showsPeers && event.node !== 0 && !event.text.startsWith("client ") ? `n${event.node} ` : ""}${event.text}`, ...stateLines(event).map((line) => `    ${line}`)].join("\n");
  if (filter && event.kind === "Transaction") return [event.text, ...recordLines(event.data, filter.key)].join("\n");
  if (event.kind !== "Lose" || event.message.name === "") return event.text;
  return `${event.text}: ${shortName(event.message.name)} ${event.message.from}→${event.message.to}`;
}

/** Returns `text` as the search compares it: in lower case, and with single spaces. */
function searchable(text) {
  return text.trim().replace(/\s+/g, " ").toLowerCase();
}

/** Returns whether the search is the number of `event`, or occurs in its row. An event of another view has no row. */
function matches(event) {
  if (options.search === "") return false;
  if (/^#\d+$/.test(options.search)) return options.search === `#${event.number}`;
  const words = event.i === undefined ? event.text : wordsOf(event);
  // The row names its node in a column of its own, and may show its time between its number and its text.
  event.rows ??= [`${laneName(event.node)} `, rowPrefix(event, false), rowPrefix(event, true)].map((prefix) => searchable(prefix + words));
  // A number alone would match most times.
  return event.rows.slice(0, /^\d+$/.test(options.search) ? 1 : 3).some((row) => row.includes(options.search));
}

/** Returns the lines that follow a step of a question: the records of its keys, or its peer's state if that has changed. */
function stateLines(event) {
  if (event.kind === "Transaction") {
    return event.data.keys.flatMap(({ key, before, after }) => (before === after ? [`${key} has: ${after}`] : [`${key} before: ${before}`, `${key} after: ${after}`]));
  }
  if (!showsPeers || event.role === "-") return [];
  const line = (state) => {
    const log = state.log.slice(-CELLS_MAX).map(([index, term]) => `${index}@${term}`).join(" ");
    return `${ROLE_NAMES[state.role]}, term ${state.term}, vote ${COLUMNS.vote(state)}, log [${state.log.length > CELLS_MAX ? "… " : ""}${log}], disk ${state.durable}, commit ${state.commit}`;
  };
  return event.prev !== null && line(trace.events[event.prev]) === line(event) ? [] : [`now ${line(event)}`];
}

/** Returns the event's number, which no filter changes, and optionally its time. A printed line has no number. */
function rowPrefix(event, withTime) {
  return (isQuestion || event.number === null ? "" : `#${event.number} `) + (withTime ? `${clock(event.at_us)} ` : "");
}

function listRow(event, k) {
  const who = event.node === 0 ? "" : String(event.node);
  const state = event.role === "-" || filter ? "" : `; then ${ROLE_NAMES[event.role] || event.role}, term ${event.term}, last ${event.last}, commit ${event.commit}`;
  const label = `${clock(event.at_us)}, ${laneName(event.node)}: ${wordsOf(event)}${state}`;
  const [, words, more] = isQuestion ? /^(.*)([^]*)$/.exec(wordsOf(event)) : [null, wordsOf(event), ""];
  const row = el("li", {
    role: "option", id: `row-${event.address}`, class: `row kind-${event.kind.toLowerCase()}${matches(event) ? " match" : ""}`, "aria-label": label,
    "aria-selected": String(k === cursor), "aria-setsize": String(shown.length), "aria-posinset": String(k + 1),
    style: `top:${place.rows[k] - 11}px`, onclick: () => select(k),
  }, el("span", { class: `who ${event.node === 0 ? "nobody" : roleClass(event.role)}` }, who), el("span", { class: "icon" }, ICONS[event.kind] || "•"), el("span", { class: "text" }, el("span", { class: "faint" }, rowPrefix(event, place.time === 0)), words, el("span", { class: "faint" }, more)));
  return row;
}

/** Computes the height of each row of the event list for the given text width in pixels. */
function textHeights(events, width, withTime) {
  const pen = document.createElement("canvas").getContext("2d");
  const { fontSize, fontFamily } = getComputedStyle(document.body);
  // A scroll bar may appear after this measurement.
  const room = width - 20;
  return events.map((event) => {
    pen.font = `${event.kind === "Violation" ? "bold " : ""}${fontSize} ${fontFamily}`;
    let [lines, used] = [1, 0];
    for (const [word] of (rowPrefix(event, withTime) + wordsOf(event)).matchAll(/\n|[^ \n]+ *| +/g)) {
      const size = pen.measureText(word).width;
      if (word === "\n" || (used > 0 && used + size > room)) [lines, used] = [lines + 1, 0];
      if (word !== "\n") [lines, used] = [lines + Math.floor(size / room), used + (size % room)];
    }
    return 4 + LINE * lines;
  });
}

/** Chooses the lane layout that fits the window, and whether the state panel docks below the lanes. */
function fit() {
  const all = document.documentElement.clientWidth - 16;
  const list = Math.min(isQuestion ? 1.6 * LIST_WIDTH : LIST_WIDTH, all * 0.72);
  const beside = measure(trace, shown, all - list - ASIDE_WIDTH);
  const docked = all < 900 || beside.detail === 0;
  const size = docked ? measure(trace, shown, all - list) : beside;
  return { size, docked, rest: all - (docked ? 0 : ASIDE_WIDTH) };
}

/** Redraws the page, with the cursor on event `keep`. */
function render(keep) {
  options.selected = keep;
  shown = visibleEvents(trace, options, matches);
  byId("notice").textContent = noticeText();
  const { size, docked, rest } = fit();
  const lanes = layOut(trace, [], options, size, []).width;
  place = layOut(trace, shown, options, size, textHeights(shown, rest - lanes - 58, size.time === 0));
  document.body.classList.toggle("docked", docked);
  document.body.classList.toggle("narrow", size.detail === 0);
  byId("plane").style.height = `${place.height}px`;
  byId("lanes").style.width = `${place.width}px`;
  byId("heads").style.width = `${place.width}px`;
  byId("rows").style.height = `${place.height}px`;
  byId("idle").setAttribute("aria-pressed", String(options.idle));
  byId("causal").setAttribute("aria-pressed", String(options.causal));
  cursor = shown.findIndex((event) => event.i === keep);
  drawn = [0, 0];
  drawView();
  showSelection();
}

/** Renders the rows near the viewport, unless they are already rendered. */
function drawView() {
  const top = -byId("plane").getBoundingClientRect().top;
  const wanted = rowsNear(place, top, top + window.innerHeight);
  const near = rowsNear(place, top + 1500, top + window.innerHeight - 1500);
  if (drawn[1] > 0 && drawn[0] <= near[0] && drawn[1] >= near[1]) return;
  drawn = wanted;
  byId("lanes").replaceChildren(drawLanes(trace, place, drawn));
  byId("rows").replaceChildren(...shown.slice(drawn[0], drawn[1]).map((event, k) => listRow(event, drawn[0] + k)));
}

function noticeText() {
  const hidden = trace.events.length - shown.length;
  const cut = trace.left_out > 0 ? ` ${trace.left_out} more events of this run were left out.` : "";
  return `${shown.length} of ${trace.events.length} events shown${hidden > 0 ? "" : ": all"}.${cut}`;
}

/** Moves the cursor to row `k`. `scroll` brings the row into view, "near" the edge or in the "centre". */
function select(k, scroll) {
  if (shown.length === 0) return;
  cursor = Math.max(0, Math.min(shown.length - 1, k));
  if (scroll) scrollTo(cursor, scroll === "centre");
  showSelection();
  if (!isKeyHeld) updateAddress();
}

function updateAddress() {
  history.replaceState(null, "", `#${shown[cursor].address}`);
}

function showSelection() {
  const event = shown[cursor];
  if (!event) return;
  const list = byId("rows");
  for (const old of list.querySelectorAll('[aria-selected="true"]')) old.setAttribute("aria-selected", "false");
  const row = byId(`row-${event.address}`);
  if (row) row.setAttribute("aria-selected", "true");
  list.setAttribute("aria-activedescendant", `row-${event.address}`);
  Object.assign(byId("cursor").style, { top: `${place.rows[cursor] - 13}px`, height: `${place.heights[cursor] + 4}px` });
  for (const old of document.querySelectorAll(".msg.selected")) old.classList.remove("selected");
  if (event.message && event.message.send !== null) {
    for (const arrow of document.querySelectorAll(`.msg[data-message="${event.message.send}"]`)) arrow.classList.add("selected");
  }
  showHeads(event);
  byId("matches").textContent = describeMatches();
  // A violation is detected after the call that caused it, so show what that call changed.
  const back = event.kind === "Violation" && cursor > 1 && shown[cursor - 1].fatal ? 2 : 1;
  showSide(event, cursor >= back ? shown[cursor - back].i : -1);
}

function scrollTo(k, centre) {
  const y = byId("plane").getBoundingClientRect().top + place.rows[k];
  // These are the edges once the toolbar and the lanes' heads stick to the top of the window.
  const tools = document.querySelector(".tools");
  const top = (getComputedStyle(tools).position === "sticky" ? tools.offsetHeight : 0) + byId("heads").offsetHeight + 16;
  const edge = window.innerHeight * (document.body.classList.contains("docked") ? 1 - DOCKED_SHARE : 1);
  // The whole row is visible between `top` and `bottom`, or its beginning if it is too high.
  const bottom = Math.max(top, edge - place.heights[k]);
  const margin = Math.min(centre ? Infinity : 100, (bottom - top) / 2);
  if (y < top) window.scrollBy(0, y - top - margin);
  else if (y > bottom) window.scrollBy(0, y - bottom + margin);
  drawView();
}

/** Moves the cursor to event `i`, and shows more events if that one is hidden. */
function goTo(i) {
  if (!shown.some((event) => event.i === i)) {
    Object.assign(options, { causal: false, idle: true });
    render(i);
  }
  select(shown.findIndex((event) => event.i === i), "centre");
  byId("rows").focus({ preventScroll: true });
}

/** Updates the sticky column headers with each node's role and term at the cursor. */
function showHeads(event) {
  const heads = trace.nodes.map((node) => {
    const state = stateAt(trace, node, event.i);
    const words = state && state.role !== "-" && !filter ? `term ${state.term}` : "";
    const x = place.x.get(node);
    if (place.detail === 0) return el("div", { class: "head", style: `left:${x - 8}px` }, el("strong", {}, String(node)));
    const parts = [el("strong", {}, laneName(node)), badge(state)];
    if (place.detail === 2) parts.push(el("span", { class: "faint" }, words));
    return el("div", { class: "head", style: `left:${x - 16}px` }, ...parts);
  });
  byId("heads").replaceChildren(...heads);
}

function toggle(name) {
  if (isQuestion || (name === "causal" && !hasCausalPast)) return;
  changeOptions({ [name]: !options[name] });
}

/** Redraws the page with other options. The selected event stays at its place in the window. */
function changeOptions(changes) {
  Object.assign(options, changes);
  const seat = () => byId("plane").getBoundingClientRect().top + place.rows[cursor];
  const before = seat();
  render(shown.length > 0 ? shown[cursor].i : 0);
  window.scrollBy(0, seat() - before);
  drawView();
}

/** Moves to the next or previous match of the search. */
function stepMatch(direction) {
  const rows = [...shown.keys()].filter((k) => matches(shown[k]));
  const next = direction > 0 ? (rows.find((k) => k > cursor) ?? rows[0]) : (rows.findLast((k) => k < cursor) ?? rows.at(-1));
  if (next !== undefined) select(next, "centre");
}

function describeMatches() {
  if (options.search === "") return "";
  const [here, all] = [trace, whole].map(({ events }) => events.filter((event) => matches(event)));
  const nth = here.indexOf(shown[cursor]) + 1;
  const regions = regionsOf({ events: all }).filter((id) => id !== trace.region);
  const views = regions.length === 0 ? "other views" : `region ${regions.join(", ")}`;
  const elsewhere = all.length > here.length ? `, and ${all.length - here.length} in ${views}` : "";
  return `${nth > 0 ? `${nth} of ` : ""}${here.length} ${here.length === 1 ? "match" : "matches"}${elsewhere}`;
}

function onSearchKey(event) {
  if (event.key === "Enter") stepMatch(event.shiftKey ? -1 : 1);
  else if (event.key === "Escape") byId("rows").focus({ preventScroll: true });
  else return;
  event.preventDefault();
}

/** Moves to the next or previous violation, and shows the causal past of that violation. */
function stepViolation(direction) {
  const here = shown.length > 0 ? shown[cursor].i : -1;
  const later = trace.violations.filter((i) => (direction > 0 ? i > here : i < here));
  const next = direction > 0 ? later[0] : later[later.length - 1];
  const target = next === undefined ? trace.violations[direction > 0 ? 0 : trace.violations.length - 1] : next;
  if (target === undefined) return;
  options.target = target;
  if (options.causal) render(target);
  goTo(target);
}

/** Moves to the previous or next shown event on the same node. */
function stepSameNode(direction) {
  const node = shown[cursor].node;
  for (let k = cursor + direction; k >= 0 && k < shown.length; k += direction) {
    if (shown[k].node === node) return select(k, "near");
  }
}

function followMessage() {
  const { message, i } = shown[cursor];
  if (!message) return;
  const ends = [message.send, ...message.receives].filter((k) => k !== null);
  const next = ends.find((k) => k > i);
  goTo(next === undefined ? ends[0] : next);
}

const KEYS = {
  j: () => select(cursor + 1, "near"), ArrowDown: () => select(cursor + 1, "near"),
  k: () => select(cursor - 1, "near"), ArrowUp: () => select(cursor - 1, "near"),
  ArrowRight: () => stepSameNode(1), ArrowLeft: () => stepSameNode(-1),
  PageDown: () => select(cursor + 15, "near"), PageUp: () => select(cursor - 15, "near"),
  Home: () => select(0, "near"), End: () => select(shown.length - 1, "near"),
  n: () => stepViolation(1), N: () => stepViolation(-1),
  J: () => document.querySelector("aside").scrollBy(0, 60), K: () => document.querySelector("aside").scrollBy(0, -60),
  "/": () => { byId("search").focus({ preventScroll: true }); byId("search").select(); },
  m: followMessage, h: () => toggle("idle"), c: () => toggle("causal"), "?": () => byId("help").showModal(),
};

function onKey(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || byId("help").open || ["SELECT", "INPUT"].includes(event.target.tagName)) return;
  const act = KEYS[event.key];
  if (!act || shown.length === 0) return;
  event.preventDefault();
  isKeyHeld = event.repeat;
  act();
}

/** Fills a selection with `choices`, pairs of a value and a label. A new choice loads the query `queryOf(value)`. */
function showChoices(id, choices, selected, queryOf) {
  const choice = byId(id);
  choice.hidden = choices.length < 2;
  choice.append(...choices.map(([value, label]) => el("option", { value, selected: value === selected ? "" : null }, label)));
  choice.addEventListener("change", () => location.assign(`?${new URLSearchParams(queryOf(choice.value))}${id === "region" ? location.hash : ""}`));
}

function showViews() {
  const { transactions, keys } = transactionChoices(whole);
  const regions = regionsOf(whole);
  // A region's last metadata begins with its range.
  const range = (id) => whole.events.findLast((event) => event.region === id && event.kind.Metadata)?.kind.Metadata.region.split(", conf_ver")[0];
  const views = regions.map((id) => [id, `region ${id} ${range(id) ?? ""}`]);
  if (transactions.length > 0) views.unshift(["transactions", "transactions"]);
  showChoices("region", views, filter ? "transactions" : trace.region || regions[0], (region) => ({ region }));
  if (!filter) return;
  const base = { region: "transactions", ...filter };
  showChoices("txn", [["", "all transactions"], ...transactions.map((txn) => [txn, `txn ${txn}`])], filter.txn, (txn) => ({ ...base, txn }));
  showChoices("key", [["", "all keys"], ...keys.map((key) => [key, key])], filter.key, (key) => ({ ...base, key }));
}

function start() {
  // The address decides what is in view, also after a reload.
  history.scrollRestoration = "manual";
  document.title = document.querySelector("h1").textContent = trace.title;
  showViews();
  byId("replay").textContent = trace.replay;
  byId("replay").parentElement.hidden = trace.replay === "";
  if (isQuestion) showQuestion();
  else showFindings();
  byId("causal").hidden = byId("idle").hidden = filter !== null;
  byId("causal").disabled = !hasCausalPast;
  byId("next").disabled = trace.violations.length === 0;
  byId("idle").addEventListener("click", () => toggle("idle"));
  byId("causal").addEventListener("click", () => toggle("causal"));
  byId("next").addEventListener("click", () => stepViolation(1));
  // The toolbar wraps in a small window, and the lanes' heads stick below it.
  const tools = document.querySelector(".tools");
  new ResizeObserver(() => document.body.style.setProperty("--tools", `${tools.offsetHeight}px`)).observe(tools);
  byId("ask").addEventListener("click", () => byId("help").showModal());
  byId("search").addEventListener("input", ({ target }) => changeOptions({ search: searchable(target.value) }));
  byId("search").addEventListener("keydown", onSearchKey);
  document.addEventListener("keydown", onKey);
  document.addEventListener("keyup", () => {
    if (isKeyHeld) updateAddress();
    isKeyHeld = false;
  });
  window.addEventListener("scroll", () => requestAnimationFrame(drawView), { passive: true });
  window.addEventListener("resize", () => render(shown[cursor] ? shown[cursor].i : 0));
  byId("lanes").addEventListener("click", (event) => {
    const y = event.clientY - byId("plane").getBoundingClientRect().top;
    const distance = place.rows.map((row) => Math.abs(row - y));
    select(distance.indexOf(Math.min(...distance)));
  });
  window.addEventListener("hashchange", goToHash);
  document.body.style.setProperty("--tools", `${tools.offsetHeight}px`);
  render(trace.violations.length > 0 ? options.target : 0);
  if (cursor > 0) scrollTo(cursor, true);
  goToHash();
}

/** Moves the cursor to the event that the URL names, as in `#e120`. If it is in another view, moves to the next one. */
function goToHash() {
  const wanted = /^#e(\d+)/.exec(location.hash);
  if (!wanted) return;
  const named = trace.events.find(({ address }) => `#${address}` === location.hash);
  const isElsewhere = !named && whole.events.some(({ number }) => number === Number(wanted[1]));
  const event = isElsewhere ? (trace.events.find(({ number }) => number >= Number(wanted[1])) ?? trace.events.at(-1)) : named;
  const problem = named ? "" : `${isElsewhere ? "This view" : "This run"} has no event #${location.hash.slice(2)}. `;
  if (event) goTo(event.i);
  byId("notice").textContent = problem + noticeText();
}

start();
