// The categories, and how their names are shown.
import { me } from "./account.js";
import { toCategory } from "./address.js";
import * as api from "./api.js";
import { $, confirm, make, say } from "./ui.js";

let sizes = {}; // name → number of acts

export const names = () => Object.keys(sizes).sort((a, b) => a.localeCompare(b, "en") || (a < b ? -1 : 1));
export const size = (name) => (Object.hasOwn(sizes, name) ? sizes[name] : undefined);

// fullest is the category that a photo belongs to most often.
export const fullest = () => names().sort((a, b) => sizes[b] - sizes[a])[0];

const plain = (name) => name.normalize("NFC").trim().replace(/\s+/g, " ");

// shownAs makes blanks visible where two names differ by nothing else.
export function shownAs(name) {
  if (plain(name) === "") return "␣".repeat(name.length);
  if (names().filter((n) => plain(n) === plain(name)).length < 2) return name;
  return name.replace(/^\s+|\s+$|\s{2,}|[^\S ]/g, (blanks) => "␣".repeat(blanks.length));
}

// meant is the category that a typed name stands for: one that differs by a blank or a capital
// is the one that is there.
export function meant(typed) {
  const same = (n) => plain(n).toLowerCase() === plain(typed).toLowerCase();
  return names().includes(typed) ? typed : names().find(same) ?? typed;
}

export async function loadCategories() { sizes = await api.categories(); }

// drawCategories links to each; current is the one that is shown, "" for the newest of all.
export function drawCategories(current) {
  const focused = $("categories").contains(document.activeElement) ? document.activeElement.getAttribute("href") : undefined;
  const link = (href, name, is) => make("li", {}, make("a", { href, "aria-current": is ? "page" : null, class: "words-short", dir: "auto" }, name));
  $("categories").replaceChildren(link("/", "Newest", current === ""), ...names().map((n) => link(toCategory(n), shownAs(n), n === current)));
  const links = [...$("categories").querySelectorAll("a")];
  links.find((a) => a.getAttribute("href") === focused)?.focus();
  const now = links.find((a) => a.hasAttribute("aria-current"));
  if (now) $("categories").scrollLeft = now.offsetLeft - ($("categories").clientWidth - now.offsetWidth) / 2;
}

// mayRemove a category: anybody with a name, or where acts belong to their owners, who has
// all that are in it.
export const mayRemove = (acts, complete) => me.name !== "" && (!me.accounts || (complete && acts.every((a) => a.username === me.name)));

// removeCategory asks, and says whether it is gone.
export async function removeCategory(name) {
  const n = size(name) ?? 0;
  const too = n === 0 ? "This category is empty." : `${n === 1 ? "The photo" : `All ${n} photos`} in it will be deleted too.`;
  if (!await confirm(`Delete “${name}”?`, `${too} This can’t be undone.`, "Delete")) return false;
  try {
    await api.removeCategory(name);
    say(`Deleted “${name}”.`);
    return true;
  } catch (err) {
    if (api.isGone(err)) return true;
    say(`Couldn’t delete the category. ${err.message}`);
    return false;
  }
}
