// Optional conveniences. Every page and form works without this script.
"use strict";

const timeFormat = new Intl.DateTimeFormat("en", { dateStyle: "medium", timeStyle: "medium", hourCycle: "h23" });

function enhance(root) {
  for (const time of root.querySelectorAll("time")) {
    time.title = time.textContent;
    time.textContent = timeFormat.format(new Date(time.dateTime));
  }
  for (const button of root.querySelectorAll("[data-copy]")) button.hidden = !navigator.clipboard;
  for (const label of root.querySelectorAll("[data-zone]")) label.textContent = timeFormat.resolvedOptions().timeZone;
}

// While a delivery is pending, reload the parts of the page that can change, at growing intervals.
async function refresh(delay) {
  const source = document.querySelector("[data-refresh]");
  if (!source) return;
  if (!document.hidden) {
    const response = await fetch(source.dataset.refresh, { redirect: "manual" }).catch(() => null);
    if (response && response.status < 500 && !response.ok) return;
    if (response?.ok) update(new DOMParser().parseFromString(await response.text(), "text/html"));
  }
  setTimeout(refresh, delay, Math.min(delay * 1.5, 30000));
}

function update(page) {
  enhance(page);
  const selection = getSelection();
  for (const region of document.querySelectorAll("[data-live]")) {
    const replacement = page.getElementById(region.id);
    const isSelected = !selection.isCollapsed && region.contains(selection.anchorNode);
    if (!replacement || isSelected || replacement.isEqualNode(region)) continue;
    const focused = region.contains(document.activeElement) ? document.activeElement : null;
    region.replaceWith(replacement);
    [...replacement.querySelectorAll("a, button")].find((item) => item.isEqualNode(focused))?.focus({ preventScroll: true });
  }
}

document.addEventListener("click", async (event) => {
  const button = event.target.closest("[data-copy]");
  if (!button) return;
  const label = button.querySelector("span");
  const { copy, exact } = button.dataset;
  const text = exact ? JSON.parse(exact) : document.getElementById(copy).textContent;
  label.textContent = await navigator.clipboard.writeText(text).then(() => "Copied", () => "Not copied");
  setTimeout(() => (label.textContent = "Copy"), 2000);
});

document.addEventListener("keydown", (event) => {
  if (event.key === "Escape") document.querySelector("[data-close]")?.click();
});

document.addEventListener("submit", (event) => {
  const form = event.target;
  if (form.dataset.submitted) return event.preventDefault(); // a double click
  form.dataset.submitted = "true";
  setTimeout(() => delete form.dataset.submitted, 3000);
  for (const input of form.querySelectorAll("[type=datetime-local]")) {
    if (input.value) form.elements[`${input.name}_offset`].value = new Date(input.value).getTimezoneOffset();
  }
});

// The second half of a double click can land on the next page, where it would follow a link away from the confirmation.
document.addEventListener("click", (event) => {
  if (event.detail > 1 && document.querySelector("[role=status]")) event.preventDefault();
});

// Some browsers keep a page in memory for the back button, despite Cache-Control.
addEventListener("pagehide", () => document.querySelectorAll(".revealed").forEach((secret) => secret.remove()));
addEventListener("pageshow", (event) => event.persisted && location.reload());

// A reload should not repeat the confirmation.
const address = new URL(location);
if (address.searchParams.has("done")) {
  for (const name of ["done", "report"]) address.searchParams.delete(name);
  history.replaceState(null, "", address);
}
enhance(document);
setTimeout(refresh, 1000, 1500);
