// Keyboard shortcuts and automatic refresh. Every page works without this file.
(() => {
  "use strict";
  const TICK_MS = 1000;
  const EVERY_MS = 5000;
  let leaving = false;
  addEventListener("beforeunload", () => { leaving = true; });

  let typed = false; // the user has started to fill in a form
  document.querySelector("main").addEventListener("input", () => { typed = true; });

  // Selecting a row switches a bulk action back from "All matching".
  document.querySelector(".list")?.addEventListener("change", () => {
    document.querySelector("#bulk [value=selected]")?.click();
  });

  const pending = () => document.querySelector("[aria-busy=true]") !== null;
  const busy = () => typed || document.activeElement !== null && document.activeElement !== document.body;

  const refresh = async () => {
    const live = document.querySelectorAll("[data-live]");
    if (document.hidden || live.length === 0) return;
    // After a rejected POST, location.href is the form's action URL, so use the Refresh link instead.
    const here = document.querySelector("a[data-key=r]").href;
    const response = await fetch(here);
    if (!response.ok && !pending()) return;
    const fresh = new DOMParser().parseFromString(await response.text(), "text/html");
    if (fresh.body.dataset.state !== document.body.dataset.state) {
      // The page state changed. Reload, unless the user is interacting with the page or a form error is displayed.
      if (!busy() && !leaving && (pending() || !("posted" in document.body.dataset))) location.replace(here);
      return;
    }
    for (const old of live) {
      if (old.querySelector("details[open]") !== null) continue; // replacing it would collapse it
      const now = fresh.getElementById(old.id);
      if (now !== null && now.innerHTML !== old.innerHTML) old.replaceChildren(...now.childNodes);
    }
  };

  let fetching = false; // prevents overlapping requests
  let waited = 0;
  setInterval(async () => {
    waited += TICK_MS;
    if (fetching || waited < (pending() ? TICK_MS : EVERY_MS)) return; // poll faster during a background task
    [fetching, waited] = [true, 0];
    await refresh().catch(() => {});
    fetching = false;
  }, TICK_MS);

  document.addEventListener("keydown", (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey || event.target.matches("input, select, textarea")) return;
    const wanted = [...document.querySelectorAll("[data-key]")].find((one) => one.dataset.key === event.key);
    if (wanted === undefined) return;
    event.preventDefault();
    if (wanted.matches("input")) wanted.focus();
    else wanted.click();
  });
})();
