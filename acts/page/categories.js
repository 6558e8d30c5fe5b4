// The categories, and how their names are displayed.
import { me } from "./account.js";
import { categoryURL } from "./address.js";
import * as api from "./api.js";
import { $, confirm, createElement, showToast } from "./ui.js";

// The navigation lists the oldest category first, so that a visitor cannot push the others out of
// view with new names, accounts or photos.
let sizes = new Map(); // name → number of acts, in that order

export const names = () => [...sizes.keys()].sort((a, b) => a.localeCompare(b, "en") || (a < b ? -1 : 1));
export const size = (name) => sizes.get(name);

export const largestCategory = () => names().sort((a, b) => size(b) - size(a))[0];

const normalize = (name) => name.normalize("NFC").trim().replace(/\s+/g, " ");

// displayName makes whitespace visible if it is the only difference between two names.
export function displayName(name) {
  if (normalize(name) === "") return "␣".repeat(name.length);
  if (names().filter((n) => normalize(n) === normalize(name)).length < 2) return name;
  return name.replace(/^\s+|\s+$|\s{2,}|[^\S ]/g, (blanks) => "␣".repeat(blanks.length));
}

// resolveCategory returns the existing category that a typed name matches, ignoring whitespace and
// case, or else the typed name.
export function resolveCategory(typed) {
  const same = (n) => normalize(n).toLowerCase() === normalize(typed).toLowerCase();
  return names().includes(typed) ? typed : names().find(same) ?? typed;
}

export async function loadCategories() { sizes = await api.categories(); }

// drawCategories draws the category links. current is the selected category, or "" for the newest
// acts.
export function drawCategories(current) {
  // Empty categories come last, because removing a spammer's photos leaves them behind.
  const ordered = [...sizes.keys()].sort((a, b) => Number(size(a) === 0) - Number(size(b) === 0));
  const focused = $("categories").contains(document.activeElement) ? document.activeElement.getAttribute("href") : undefined;
  const link = (href, name, isCurrent) => createElement("li", {}, createElement("a", { href, "aria-current": isCurrent ? "page" : null, class: "truncate", dir: "auto" }, name));
  $("categories").replaceChildren(link("/", "Newest", current === ""), ...ordered.map((n) => link(categoryURL(n), displayName(n), n === current)));
  const links = [...$("categories").querySelectorAll("a")];
  links.find((a) => a.getAttribute("href") === focused)?.focus();
  const now = links.find((a) => a.hasAttribute("aria-current"));
  if (now) $("categories").scrollLeft = now.offsetLeft - ($("categories").clientWidth - now.offsetWidth) / 2;
}

// mayRemove reports whether the user may delete a category. Any signed-in user may, but with
// accounts only one who owns all its acts.
export const mayRemove = (acts, complete) => me.name !== "" && (!me.accounts || (complete && acts.every((a) => a.username === me.name)));

// removeCategory asks for confirmation, deletes the category, and returns whether it is gone.
export async function removeCategory(name) {
  const n = size(name) ?? 0;
  const consequence = n === 0 ? "This category is empty." : `${n === 1 ? "The photo" : `All ${n} photos`} in it will be deleted too.`;
  if (!await confirm(`Delete “${name}”?`, `${consequence} This can’t be undone.`, "Delete")) return false;
  try {
    await api.removeCategory(name);
    showToast(`Deleted “${name}”.`);
    return true;
  } catch (err) {
    if (api.isNotFound(err)) return true;
    showToast(`Couldn’t delete the category. ${err.message}`);
    return false;
  }
}
