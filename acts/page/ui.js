// Small helpers of the page. Text from people goes in as text, never as markup.
export const $ = (id) => document.getElementById(id);

export function make(tag, attributes = {}, ...children) {
  const e = document.createElement(tag);
  for (const [k, v] of Object.entries(attributes)) {
    if (k.startsWith("on")) e.addEventListener(k.slice(2), v);
    else if (v === true) e.setAttribute(k, "");
    else if (v !== false && v != null) e.setAttribute(k, v);
  }
  e.append(...children);
  return e;
}

// reach puts a live region where it is seen and read out: what is outside an open dialog
// is neither.
export function reach(region) {
  const dialog = [...document.querySelectorAll("dialog[open]")].pop();
  if (dialog) dialog.append(region);
  else home(region);
}

function home(region) {
  if (region.id === "net") $("feed").before(region);
  else document.body.append(region);
}

for (const d of document.querySelectorAll("dialog")) d.addEventListener("close", () => { for (const id of ["net", "toast"]) if (d.contains($(id))) reach($(id)); });

let fading;

// say tells something in passing, also to a screen reader.
export function say(text) {
  clearTimeout(fading);
  reach($("toast"));
  $("toast").textContent = text;
  fading = setTimeout(() => { $("toast").textContent = ""; }, 6000);
}

// open shows a dialog; the browser gives the focus back when it closes, and Escape
// closes it.
export function open(dialog) {
  if (dialog.open) return;
  dialog.showModal();
  if ($("net").textContent) reach($("net"));
}

for (const b of document.querySelectorAll("[data-close]")) b.addEventListener("click", () => b.closest("dialog").close());
for (const d of document.querySelectorAll("dialog")) d.addEventListener("click", (e) => { if (e.target === d && d.id === "photo") d.close(); });

/**
 * Asks before something is deleted for good.
 * @param {string} title
 * @param {string} text
 * @param {string} yes the label of the button that deletes
 * @returns {Promise<boolean>}
 */
export const confirm = async (title, text, yes) => await choose(title, text, { yes, no: "Cancel" }) === "yes";

/**
 * Asks a question with two or three answers. Escape answers "no".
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
  let answer = "no";
  for (const key of /** @type {const} */ (["yes", "no", "other"])) {
    const button = $(`confirm-${key}`);
    button.textContent = labels[key] ?? "";
    button.hidden = !labels[key];
    button.onclick = () => { answer = key; d.close(); };
  }
  open(d);
  $("confirm-no").focus();
  return new Promise((done) => {
    const closed = () => {
      if (d.open) return; // an earlier closing is told late: the dialog is open again
      d.removeEventListener("close", closed);
      done(answer);
    };
    d.addEventListener("close", closed);
  });
}
