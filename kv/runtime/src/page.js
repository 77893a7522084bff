// Refreshes the page by changing only the nodes that differ, which keeps the scroll position and the selection.
const update = (node, fresh) => {
  if (node.nodeName !== fresh.nodeName) return node.replaceWith(fresh);
  if (node.nodeType !== Node.ELEMENT_NODE) {
    if (node.nodeValue !== fresh.nodeValue) node.nodeValue = fresh.nodeValue;
    return;
  }
  for (const name of node.getAttributeNames()) if (!fresh.hasAttribute(name)) node.removeAttribute(name);
  for (const { name, value } of fresh.attributes) node.setAttribute(name, value);
  const children = [...node.childNodes], freshChildren = [...fresh.childNodes];
  freshChildren.forEach((child, n) => (children[n] ? update(children[n], child) : node.append(child)));
  children.slice(freshChildren.length).forEach((child) => child.remove());
};
const linksTo = (href) => [...document.links].filter((link) => link.href === href);
let refreshedAt = Date.now();
// A browser delays the timers of a hidden page, and stops them while the machine sleeps.
const markIfOutdated = (limitMs) => {
  if (Date.now() - refreshedAt < limitMs) return;
  document.body.dataset.outdated = new Date(refreshedAt).toLocaleString();
  document.title = "Out of date · TinyKV";
};
const refresh = async () => {
  const requestedAt = Date.now();
  try {
    const response = await fetch(location.href, { cache: "no-store", signal: AbortSignal.timeout(5000) });
    const fresh = new DOMParser().parseFromString(await response.text(), "text/html");
    if (!fresh.querySelector("footer")) throw new Error("this is not a status page");
    // The rows above the focused link may change, so it is found again by its address.
    const focused = document.activeElement, href = focused.href, occurrence = linksTo(href).indexOf(focused);
    document.title = fresh.title;
    update(document.body, fresh.body);
    (linksTo(href)[occurrence] ?? linksTo(href)[0])?.focus({ preventScroll: true });
    refreshedAt = requestedAt;
  } catch {
    markIfOutdated(0);
  }
  setTimeout(refresh, 2000);
};
setTimeout(refresh, 2000);
setInterval(markIfOutdated, 1000, 5000);
document.addEventListener("visibilitychange", () => markIfOutdated(5000));
// A frozen tab runs no timer, and still shows its title.
document.addEventListener("freeze", () => markIfOutdated(0));
