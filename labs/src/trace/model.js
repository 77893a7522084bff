// Analyses a trace independently of its drawing: the order of events, the fate of each message, and the
// causal past of a failure.
"use strict";

const ROLE_NAMES = { F: "follower", P: "pre-candidate", C: "candidate", L: "leader", T: "in a transaction", "-": "down" };

/** Returns the ids of the regions that the trace's events concern, in ascending order. */
function regionsOf(raw) {
  return [...new Set(raw.events.map((event) => event.region).filter((region) => region > 0))].sort((a, b) => a - b);
}

/** Returns the client's response that the description `seen` of a violation names first, if any. */
function namedResponse(events, seen) {
  const [, client, ms] = /(client \d+): .*?(?:returned|rejected) at ([\d.]+) ms/.exec(seen) || [];
  return events.find(({ at_us, text }) => at_us === Math.round(ms * 1000) && text.startsWith(`${client} receives`));
}

/**
 * Filters a multi-region trace to one region: `wanted`, or else the region of the violation, or else
 * the last active one. Store-wide events are kept, with the state that the store's peer of this region had
 * at the time.
 */
function ofRegion(raw, wanted) {
  const named = raw.events.map((event) => event.region).filter((region) => region > 0);
  const regions = regionsOf(raw);
  if (regions.length < 2 || raw.question) return { ...raw, regions: [] };
  const seen = raw.findings[0]?.seen ?? "";
  const blamed = [Number(/[Rr]egion (\d+)/.exec(seen)?.[1]), namedResponse(raw.events, seen)?.region];
  const region = [wanted, ...blamed, named.at(-1)].find((id) => regions.includes(id));
  const rounds = new Set(raw.events.filter((event) => event.region === region).map(({ node, at_us }) => `${node} ${at_us}`));
  const none = { role: "-", term: 0, vote: 0, commit: 0, durable: null, last: 0, log: [] };
  const states = new Map();
  const sent = new Set();
  const keep = (event) => {
    const { number, at_us, node, kind, text } = event;
    if (event.region === region) states.set(node, event);
    else if (kind.Lose ? !sent.has(kind.Lose.message) : event.region > 0 && kind.Violation === undefined) return [];
    if (kind.Send) sent.add(kind.Send.message);
    if (kind === "Crash") states.delete(node);
    if (event.durable_by_region) states.set(node, { ...(states.get(node) || none), durable: event.durable_by_region[region] ?? 0 });
    return [{ ...(states.get(node) || none), number, at_us, node, kind, text, isForOthers: !rounds.has(`${node} ${at_us}`) }];
  };
  return { ...raw, regions, region, before: raw.before.flatMap(keep), events: raw.events.flatMap(keep) };
}

/** Adds to each event its position `i`, its predecessor at the same node, and whether it changed that node's state. */
function readTrace(raw) {
  const latest = new Map();
  const before = new Map(raw.before.map((event) => [event.node, event]));
  const events = raw.events.map((event, i) => {
    const plain = typeof event.kind === "string";
    const kind = plain ? event.kind : Object.keys(event.kind)[0];
    const data = plain ? {} : kind === "Violation" ? { finding: event.kind.Violation } : event.kind[kind];
    return { ...event, i, kind, data };
  });
  for (const event of events) {
    const prev = latest.get(event.node);
    event.prev = prev === undefined ? null : prev;
    const old = prev === undefined ? before.get(event.node) || null : events[prev];
    event.isDown = event.kind === "Crash" || (event.kind !== "Start" && event.role === "-" && (!old || (old.isDown ?? old.role === "-")));
    // A printed line has no number, and counts from the event above it.
    const [number, line] = event.i === 0 ? [0] : events[event.i - 1].address.slice(1).split(".");
    event.address = event.number === null ? `e${number}.${Number(line ?? 0) + 1}` : `e${event.number}`;
    event.newRole = event.node !== 0 && (!old || old.role !== event.role || old.term !== event.term);
    event.newLog = event.node !== 0 && (!old ? event.last > 0 : !sameLog(old, event));
    event.changed = event.newRole || event.newLog;
    // The range, epoch and members of the node's peer, which last until they change or the peer stops.
    event.metadata = event.kind === "Metadata" ? event.data : old && event.role !== "-" ? old.metadata : undefined;
    latest.set(event.node, event.i);
  }
  const trace = { ...raw, before, events, messages: readMessages(events) };
  trace.violations = events.filter((event) => event.kind === "Violation").map((event) => event.i);
  trace.bands = readBands(events);
  markCauses(events);
  return trace;
}

/**
 * Marks the events that seem to do nothing, but may have caused a later one. A store handles its messages in a later
 * round, so each message that was waiting may have caused a change of that round, or a violation.
 */
function markCauses(events) {
  const earlier = function* (event) {
    for (let k = event.prev; k !== null; k = events[k].prev) if (events[k].kind !== "Output") yield events[k];
  };
  for (const event of events.filter(({ node }) => node !== 0)) {
    const isViolation = event.kind === "Violation";
    if (!isViolation && event.kind !== "Report") continue;
    let hasMessage = false;
    for (const other of earlier(event)) {
      const endsRound = ["Send", "Start", "Crash"].includes(other.kind);
      if (endsRound && (hasMessage || other.kind !== "Send")) break;
      hasMessage ||= other.kind === "Receive";
      other.isCause ||= other.kind === "Receive";
    }
    // This is the node's last action before a violation was detected on it.
    const action = isViolation && earlier(event).next().value;
    if (action) action.fatal = action.isCause = true;
  }
}

function sameLog(a, b) {
  return a.commit === b.commit && a.durable === b.durable && a.last === b.last &&
    a.log.length === b.log.length && a.log.every((cell, k) => cell[0] === b.log[k][0] && cell[1] === b.log[k][1]);
}

/**
 * Matches the send, deliveries and losses of each message. The network may duplicate a message, and may lose
 * one of the copies.
 */
function readMessages(events) {
  const messages = new Map();
  const entry = (id) => {
    if (!messages.has(id)) messages.set(id, { send: null, receives: [], losses: [], name: "", from: 0, to: 0 });
    return messages.get(id);
  };
  for (const event of events) {
    const message = event.data.message === undefined ? null : entry(event.data.message);
    event.message = message;
    if (event.kind === "Send") Object.assign(message, { send: event.i, name: event.data.name, from: event.node, to: event.data.to });
    if (event.kind === "Receive") {
      message.receives.push(event.i);
      Object.assign(message, { name: event.data.name, from: event.data.from, to: event.node });
    }
    if (event.kind === "Lose") {
      message.losses.push(event.i);
      message.to = message.to || event.data.to;
    }
  }
  return messages;
}

/**
 * Finds the periods during which a fault is active. A partition starts with its description, and ends with
 * "fault ends: " plus the same description. A pause names its node, and ends when that node "resumes".
 * Other faults use "… begins" and "… ends".
 */
function readBands(events) {
  const open = new Map();
  const bands = [];
  const close = (key, i) => {
    if (open.has(key)) open.get(key).to = i;
    open.delete(key);
  };
  for (const event of events) {
    if (event.kind !== "Fault") continue;
    const text = event.text;
    const paused = /^n(\d+) is paused/.exec(text);
    const begins = /^(.*) begins$/s.exec(text);
    const ends = /^(.*) ends$/s.exec(text);
    const over = /^fault ends: (.*)$/s.exec(text);
    if (/^all (current )?faults end/.test(text)) [...open.keys()].forEach((key) => close(key, event.i));
    else if (/^resumes/.test(text)) close(`pause ${event.node}`, event.i);
    else if (over || ends) close((over || ends)[1], event.i);
    else if (paused || begins || /cut off|^messages from n\d+ to n\d+ are dropped/.test(text)) {
      const band = { node: paused ? Number(paused[1]) : event.node, from: event.i, to: null };
      open.set(paused ? `pause ${paused[1]}` : begins ? begins[1] : text, band);
      bands.push(band);
    }
  }
  return bands;
}

/**
 * Returns whether the event is a tick, a write, a heartbeat or a heartbeat response that changed nothing. A store
 * syncs for all its regions, so a sync counts if the shown region's peer acts at the same time.
 */
function isIdle(trace, event) {
  if (event.isCause) return false;
  if (event.kind === "Tick") return !event.changed;
  if (event.kind === "Sync") return !event.changed && (event.text === "writes nothing" || event.isForOthers);
  const message = event.message;
  if (!message || !/Heartbeat/.test(message.name)) return false;
  return message.receives.every((i) => !trace.events[i].changed && !trace.events[i].isCause);
}

/**
 * Returns the causal past of event `target`: transitively, the earlier events on the same node and the sends
 * of the delivered messages. Injected faults and the losses of messages sent in that past are included as
 * context.
 */
function causalPast(trace, target) {
  const { events } = trace;
  const past = new Set();
  const todo = [target];
  if (events[target].node === 0) {
    for (const node of trace.nodes) todo.push(lastAt(trace, node, target));
  }
  while (todo.length > 0) {
    const i = todo.pop();
    if (i === null || past.has(i)) continue;
    past.add(i);
    const event = events[i];
    if (event.node !== 0) todo.push(event.prev);
    if (event.kind === "Receive") todo.push(event.message.send);
  }
  for (const event of events.slice(0, target)) {
    const { kind, message } = event;
    if (kind === "Send" && message.losses.length === 0 && !message.receives.some((i) => past.has(i))) past.delete(event.i);
    const lost = kind === "Lose" && message.send !== null && past.has(message.send);
    if (lost || (event.node === 0 && kind === "Fault")) past.add(event.i);
  }
  return past;
}

/** Returns the last event on `node` up to event `i`, or null. */
function lastAt(trace, node, i) {
  for (let k = i; k >= 0; k -= 1) {
    if (trace.events[k].node === node) return k;
  }
  return null;
}

/** Returns the state of `node` after event `i`, or null if the node has not run yet. */
function stateAt(trace, node, i) {
  const k = lastAt(trace, node, i);
  return k === null ? trace.before.get(node) || null : trace.events[k];
}

/** Selects the events to show. No filter hides the selected event, or one that `matches` the search. */
function visibleEvents(trace, options, matches) {
  const past = options.causal && trace.violations.length > 0 ? causalPast(trace, options.target) : null;
  return trace.events.filter((event) => {
    if (event.kind === "Violation" || event.i === options.selected || matches(event)) return true;
    if (past && !past.has(event.i)) return false;
    return options.idle || !isIdle(trace, event);
  });
}

/** Messages that were sent up to event `i` and have neither arrived nor been lost. */
function inFlight(trace, i) {
  const open = [];
  for (const message of trace.messages.values()) {
    if (message.send === null || message.send > i) continue;
    const done = [...message.receives, ...message.losses].some((k) => k <= i);
    if (!done) open.push(message);
  }
  return open.sort((a, b) => a.send - b.send);
}

/** Formats a time, as in `12 µs`, `3.25 ms` or `1.204 s`. */
function duration(us) {
  if (us < 1000) return `${us} µs`;
  if (us < 1000000) return `${Number((us / 1000).toFixed(2))} ms`;
  return `${Number((us / 1000000).toFixed(3))} s`;
}

/** Returns a readable name for a message type: `MsgRequestVoteResponse` becomes `RequestVote reply`. */
function shortName(name) {
  return name.replace(/^Msg/, "").replace(/Response$/, " reply");
}

/** Returns an abbreviated name for a message type, which fits beside an arrow. */
function briefName(name) {
  return shortName(name).replace("RequestVote", "Vote").replace("RequestPreVote", "PreVote").replace("Heartbeat reply", "Beat reply");
}

/** Returns the family of a message type, which determines its colour. */
function family(name) {
  if (/Vote|Hup|TimeoutNow|Transfer/.test(name)) return "vote";
  if (/Append|Propose/.test(name)) return "append";
  if (/Snapshot/.test(name)) return "snapshot";
  return "other";
}
