// Keeps a live page current by refetching it and patching the differences. Every page works without this file.
(() => {
  "use strict";
  const TICK_MS = 1000;
  const REFRESH_MS = 5000;
  const OUTDATED_MS = 15000;
  const TIMEOUT_MS = 30000;

  // --- Patching. Elements marked data-local, such as an action's report, stay although updates lack them. ---

  const edited = new WeakSet(); // controls and their forms
  document.addEventListener("input", ({ target }) => {
    edited.add(target);
    if (target.form) edited.add(target.form);
  });

  const localElement = (tag, className, ...children) => {
    const element = Object.assign(document.createElement(tag), { className });
    element.dataset.local = "";
    element.append(...children);
    return element;
  };

  // The "seen-" fields record the version that the user reviewed. A form's other hidden fields name its subject.
  const versionOf = (form) => [...form.querySelectorAll("[name^=seen-]")].map((field) => `${field.name}=${field.value}`).join("&");
  const formKey = (form) => {
    const subject = [...form.querySelectorAll("[type=hidden]:not([name^=seen-])")].map((field) => [field.name, field.value]);
    return JSON.stringify([form.getAttribute("method"), form.getAttribute("action"), subject, versionOf(form) !== ""]);
  };

  // Only nodes of the same kind are paired, so input never moves to another subject's form.
  const kindOf = (node) => {
    if (!(node instanceof Element)) return node.nodeName;
    if (node.matches("form")) return formKey(node);
    if (node.matches("input, select, textarea")) return `${node.type} ${node.name} ${node.matches("[type=checkbox], [type=radio]") && node.value}`;
    const form = node.matches("details") ? node.querySelector("form") : null;
    return `${node.nodeName} ${form === null ? node.dataset.incident ?? "" : formKey(form)}`;
  };

  // The IDs, links and forms inside a row or section identify it after its position has changed.
  const landmarksOf = (node) => {
    if (!(node instanceof Element)) return new Set();
    const selector = "[id]:not(input), a[href], form, summary, h2";
    const elements = [node, ...node.querySelectorAll(selector)].filter((element) => element.matches(selector));
    return new Set(elements.map((element) => {
      if (element.matches("form")) return formKey(element);
      return element.getAttribute("id") ?? element.getAttribute("href") ?? element.textContent;
    }));
  };

  // Return a map from fresh nodes to the displayed nodes that they update.
  const pairNodes = (oldNodes, freshNodes) => {
    const describe = (node) => ({ node, kind: kindOf(node), landmarks: landmarksOf(node), style: node.getAttribute?.("class") });
    const displayed = Map.groupBy(oldNodes.map(describe), (old) => old.kind);
    const candidates = freshNodes.map(describe).flatMap((fresh) => (displayed.get(fresh.kind) ?? []).map((old) => {
      const score = 2 * old.landmarks.intersection(fresh.landmarks).size + (old.style === fresh.style ? 1 : 0);
      return { old: old.node, fresh: fresh.node, score };
    }));
    const pairs = new Map();
    const used = new Set();
    for (const { old, fresh } of candidates.sort((a, b) => b.score - a.score)) { // ties stay in document order
      if (pairs.has(fresh) || used.has(old)) continue;
      pairs.set(fresh, old);
      used.add(old);
    }
    return pairs;
  };

  const patchChildren = (parent, freshParent) => {
    const isLocal = (node) => node instanceof Element && node.hasAttribute("data-local");
    const oldNodes = [...parent.childNodes].filter((node) => !isLocal(node));
    const freshNodes = [...freshParent.childNodes];
    const pairs = pairNodes(oldNodes, freshNodes);
    for (const node of new Set(oldNodes).difference(new Set(pairs.values()))) node.remove();
    let next = parent.firstChild;
    for (const fresh of freshNodes) {
      const node = pairs.get(fresh) ?? fresh;
      while (next !== null && isLocal(next)) next = next.nextSibling;
      // Moving an element would reset its focus and scroll position, so move its neighbours where possible.
      let nextElement = next;
      while (nextElement !== null && !(nextElement instanceof Element)) nextElement = nextElement.nextSibling;
      if (node === next || node === nextElement || node.contains(document.activeElement)) next = node.nextSibling;
      else parent.insertBefore(node, next);
      if (node !== fresh) patch(node, fresh);
    }
  };

  const patchAttributes = (element, fresh) => {
    for (const name of new Set([...element.getAttributeNames(), ...fresh.getAttributeNames()])) {
      if (name === "open") continue; // the user opens and closes details
      if (!fresh.hasAttribute(name)) element.removeAttribute(name);
      else if (element.getAttribute(name) !== fresh.getAttribute(name)) element.setAttribute(name, fresh.getAttribute(name));
    }
  };

  const setFormNote = (form, text) => {
    const note = form.querySelector(".form-note");
    if ((note?.textContent ?? "") === text) return;
    note?.remove();
    if (text !== "") form.prepend(localElement("p", "form-note", text));
  };

  const patch = (node, fresh) => {
    if (node.isEqualNode(fresh)) return;
    if (!(node instanceof Element)) {
      node.data = fresh.data;
      return;
    }
    if (node.hasAttribute("data-static")) return; // audited content, which a background request does not get
    if (node.matches("form")) {
      // A form with a version stays as the user saw it, so that the server can refuse it if its subject has changed.
      const isCurrent = versionOf(node) === versionOf(fresh);
      setFormNote(node, isCurrent ? "" : "This form is out of date. Reload the page to review the current values.");
      if (!isCurrent) return;
    }
    const isInUse = edited.has(node) || node === document.activeElement || node.matches("[role=combobox]");
    if (isInUse && node.matches("input, select, textarea")) {
      if (fresh.hasAttribute("id")) node.id = fresh.id; // its label may have been renumbered
      return;
    }
    patchAttributes(node, fresh);
    patchChildren(node, fresh);
  };

  // Put back the forms with input or a version that the patch has removed.
  const restoreForms = (oldForms) => {
    const added = [...document.forms].filter((form) => !oldForms.includes(form));
    for (const form of oldForms) {
      const holder = form.closest(".obsolete");
      if (form.isConnected && holder === null) continue;
      const twin = added.find((other) => other.isConnected && formKey(other) === formKey(form));
      if (twin !== undefined && (edited.has(form) || versionOf(form) !== "")) {
        twin.replaceWith(form);
        patch(form, twin);
        holder?.remove();
        if (edited.has(form)) form.closest("details")?.setAttribute("open", "");
      } else if (edited.has(form) && holder === null) {
        const action = form.querySelector("button")?.textContent.trim() ?? "This action";
        setFormNote(form, `“${action}” is no longer available. Your input was not submitted.`);
        document.querySelector("main").prepend(localElement("section", "obsolete", form));
      }
    }
  };

  const showPage = (fresh) => {
    const focused = document.activeElement;
    const oldForms = [...document.forms];
    document.title = fresh.title;
    patch(document.body, fresh.body);
    restoreForms(oldForms);
    if (document.activeElement !== focused) focused.focus({ preventScroll: true });
    document.dispatchEvent(new Event("redrive:updated"));
  };

  // --- Polling ---

  const isPending = () => document.querySelector("[aria-busy=true]") !== null; // waiting for a background task
  const isLive = () => "live" in document.body.dataset || isPending();
  // After a POST, location.href is the form's action URL, so use the Refresh link instead.
  const pageUrl = () => document.querySelector("a[data-key=r]").href;

  // Show why the page is out of date, or remove the warning if the reason is null.
  const setOutdated = (reason) => {
    document.documentElement.classList.toggle("is-live", reason === null && isLive());
    const banner = document.querySelector(".outdated");
    if (banner?.dataset.reason === reason) return; // screen readers would announce it again
    banner?.remove();
    if (reason === null) return;
    const time = document.getElementById("clock").dateTime.slice(0, 19).replace("T", " ");
    const title = localElement("b", "", `This page is out of date. It shows data from ${time} UTC.`);
    const link = Object.assign(localElement("a", "", "Open in a new tab"), { href: pageUrl(), target: "_blank" });
    const warning = localElement("p", "outdated", title, ` ${reason} Retrying automatically. `, link);
    warning.dataset.reason = reason;
    warning.setAttribute("role", "alert");
    document.body.prepend(warning);
  };

  let updatedAt = Date.now();
  let requestedAt = updatedAt;
  let request = null; // the AbortController of the request in flight

  // Update the page and return null, or return the reason why it could not be updated.
  const refresh = async (signal) => {
    const response = await fetch(pageUrl(), { headers: { "Redrive-Refresh": "1" }, signal });
    const fresh = new DOMParser().parseFromString(await response.text(), "text/html");
    const isConsolePage = fresh.querySelector("time#clock") !== null;
    // A background task's error is its result, unless the ledger is only unavailable.
    if (isConsolePage && (response.ok || (isPending() && response.status !== 503))) {
      if (response.redirected) history.replaceState(null, "", response.url);
      showPage(fresh);
      updatedAt = Date.now();
      return null;
    }
    if (isConsolePage) return `${fresh.querySelector("h1").textContent.trim()} (HTTP ${response.status}).`;
    if (response.ok || [401, 403].includes(response.status)) return "You are signed out. Sign in again in a new tab.";
    return `The server returned HTTP ${response.status}.`;
  };

  const tick = async () => {
    if (document.hidden || !isLive()) return;
    const waitedMs = Math.abs(Date.now() - requestedAt); // the system clock can be set back
    if (request !== null) {
      if (waitedMs >= TIMEOUT_MS) request.abort();
      const isLate = waitedMs >= TICK_MS && Date.now() - updatedAt >= OUTDATED_MS;
      if (isLate) setOutdated("The server is not responding.");
      return;
    }
    if (waitedMs < (isPending() ? TICK_MS : REFRESH_MS) - TICK_MS / 2) return;
    [request, requestedAt] = [new AbortController(), Date.now()];
    const reason = await refresh(request.signal).catch(() => "The server is not responding.");
    request = null;
    setOutdated(reason);
  };

  setOutdated(null);
  setInterval(tick, TICK_MS);
  document.addEventListener("visibilitychange", tick);
})();
