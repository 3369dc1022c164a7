// Keyboard shortcuts and search suggestions. Every page works without this file.
(() => {
  "use strict";
  // This page is the response to a POST, and is never cached. Make its history entry a GET of the form's page, so that
  // Back and reload neither fail nor submit the form again.
  const { historyUrl } = document.documentElement.dataset;
  if (historyUrl !== undefined) history.replaceState(null, "", location.origin + historyUrl);

  // Selecting a row switches a bulk action back from "All matching".
  document.querySelector(".list")?.addEventListener("change", () => {
    document.querySelector("#bulk [value=selected]")?.click();
  });

  // Turn the search box into a combobox that completes the term before the caret.
  const suggestTerms = (input) => {
    const list = Object.assign(document.createElement("ul"), { id: "suggestions", className: "suggestions", hidden: true });
    list.dataset.local = ""; // live updates keep it
    list.setAttribute("role", "listbox");
    list.setAttribute("aria-label", "Suggestions");
    input.after(list);
    const attributes = { role: "combobox", "aria-autocomplete": "list", "aria-controls": list.id, "aria-expanded": false };
    for (const [name, value] of Object.entries(attributes)) input.setAttribute(name, value);
    let selected = -1;

    const currentTerm = () => input.value.slice(0, input.selectionStart).match(/\S*$/)[0];
    const completions = () => {
      const keys = [...document.querySelectorAll(".keys > [data-name]")];
      const [name, ...rest] = currentTerm().toLowerCase().split(":");
      if (rest.length === 0) {
        return keys.filter((key) => key.dataset.name.startsWith(name)).map((key) => [`${key.dataset.name}:`, key.lastChild.textContent]);
      }
      const values = JSON.parse(keys.find((key) => key.dataset.name === name)?.dataset.values ?? "[]");
      return values.filter((value) => value.toLowerCase().includes(rest.join(":"))).map((value) => [`${name}:${value}`, ""]);
    };
    const select = (index) => {
      selected = index;
      [...list.children].forEach((option, position) => option.setAttribute("aria-selected", position === index));
      if (index < 0) return input.removeAttribute("aria-activedescendant");
      input.setAttribute("aria-activedescendant", list.children[index].id);
      list.children[index].scrollIntoView({ block: "nearest" });
    };
    const show = (entries) => {
      list.replaceChildren(...entries.map(([term, help], index) => {
        const option = Object.assign(document.createElement("li"), { id: `suggestion-${index}` });
        option.setAttribute("role", "option");
        option.append(
          Object.assign(document.createElement("code"), { textContent: term }),
          Object.assign(document.createElement("small"), { textContent: help }),
        );
        return option;
      }));
      list.hidden = entries.length === 0;
      input.setAttribute("aria-expanded", !list.hidden);
      select(-1);
    };
    const accept = (option) => {
      const term = option.firstChild.textContent;
      const isKey = term.indexOf(":") === term.length - 1;
      input.setRangeText(isKey ? term : `${term} `, input.selectionStart - currentTerm().length, input.selectionStart, "end");
      show(isKey ? completions() : []);
    };

    for (const type of ["input", "click"]) input.addEventListener(type, () => show(completions()));
    input.addEventListener("blur", () => show([]));
    list.addEventListener("mousedown", (event) => {
      event.preventDefault(); // keep the focus in the input
      const option = event.target.closest("li");
      if (option !== null) accept(option);
    });
    input.addEventListener("keydown", (event) => {
      const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
      if (event.isComposing) return;
      if (step !== undefined) {
        event.preventDefault();
        if (list.hidden) show(completions());
        const count = list.children.length;
        if (count > 0) select((Math.max(selected, step > 0 ? -1 : 0) + step + count) % count);
      } else if (selected >= 0 && ["Enter", "Tab"].includes(event.key)) {
        event.preventDefault();
        accept(list.children[selected]);
      } else if (["Escape", "ArrowLeft", "ArrowRight", "Home", "End"].includes(event.key)) {
        show([]);
      }
    });
  };
  const setUpSearch = () => document.querySelectorAll("#search:not([role=combobox])").forEach(suggestTerms);
  setUpSearch();
  document.addEventListener("redrive:updated", setUpSearch);

  document.addEventListener("keydown", (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey || event.target.matches("input, select, textarea")) return;
    const shortcuts = [...document.querySelectorAll("[data-key]")];
    const wanted = event.key === "/" && document.getElementById("search") || shortcuts.find((one) => one.dataset.key === event.key);
    if (wanted === undefined) return;
    event.preventDefault();
    if (wanted.matches("input")) wanted.focus();
    else wanted.click();
  });
})();
