// DOM helpers. User content is always inserted as text, never as markup.
export const $ = (id) => document.getElementById(id);

export function createElement(tag, attributes = {}, ...children) {
  const e = document.createElement(tag);
  for (const [k, v] of Object.entries(attributes)) {
    if (k.startsWith("on")) e.addEventListener(k.slice(2), v);
    else if (v === true) e.setAttribute(k, "");
    else if (v !== false && v != null) e.setAttribute(k, v);
  }
  e.append(...children);
  return e;
}

// placeLiveRegion moves a live region into the topmost open dialog. Outside it, the region would be
// neither visible nor announced.
export function placeLiveRegion(region) {
  const dialog = [...document.querySelectorAll("dialog[open]")].pop();
  if (dialog) dialog.append(region);
  else restoreLiveRegion(region);
}

function restoreLiveRegion(region) {
  if (region.id === "net") $("feed").before(region);
  else document.body.append(region);
}

for (const d of document.querySelectorAll("dialog")) d.addEventListener("close", () => { for (const id of ["net", "toast"]) if (d.contains($(id))) placeLiveRegion($(id)); });

let toastTimer;

// showToast shows a brief message, which screen readers also announce.
export function showToast(text) {
  clearTimeout(toastTimer);
  placeLiveRegion($("toast"));
  $("toast").textContent = text;
  toastTimer = setTimeout(() => { $("toast").textContent = ""; }, 6000);
}

// open shows a modal dialog. The browser closes it on Escape, and restores the focus afterwards.
export function open(dialog) {
  if (dialog.open) return;
  dialog.showModal();
  if ($("net").textContent) placeLiveRegion($("net"));
}

for (const b of document.querySelectorAll("[data-close]")) b.addEventListener("click", () => b.closest("dialog").close());
for (const d of document.querySelectorAll("dialog")) d.addEventListener("click", (e) => { if (e.target === d && d.id === "photo") d.close(); });

/**
 * Asks for confirmation before a permanent deletion.
 * @param {string} title
 * @param {string} text
 * @param {string} yes the label of the button that deletes
 * @returns {Promise<boolean>}
 */
export const confirm = async (title, text, yes) => await choose(title, text, { yes, no: "Cancel" }) === "yes";

/**
 * Shows a prompt with two or three choices. Escape chooses "no".
 * @param {string} title
 * @param {string} text
 * @param {{yes: string, no: string, other?: string}} labels
 * @returns {Promise<"yes" | "no" | "other">}
 */
export function choose(title, text, labels) {
  $("confirm-title").textContent = title;
  $("confirm-text").textContent = text;
  const d = $("confirm");
  /** @type {"yes" | "no" | "other"} */
  let choice = "no";
  for (const key of /** @type {const} */ (["yes", "no", "other"])) {
    const button = $(`confirm-${key}`);
    button.textContent = labels[key] ?? "";
    button.hidden = !labels[key];
    button.onclick = () => { choice = key; d.close(); };
  }
  open(d);
  $("confirm-no").focus();
  return new Promise((done) => {
    const closed = () => {
      if (d.open) return; // a late event from an earlier close; the dialog is open again
      d.removeEventListener("close", closed);
      done(choice);
    };
    d.addEventListener("close", closed);
  });
}
